/** Reads the state of items, and explains it. All lists and views of items are built on these summaries. */

import { plural } from '../../core/text/plural.ts'
import { isLeased } from '../../primitives/lease/heartbeat.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { SUSPECT_CRASHES } from '../../work/claim/scheduler.ts'
import { isLimited } from '../../work/claim/slot-shares.ts'
import { SKIPPED } from '../../work/operator/operator-actions.ts'
import { canRun, isKindPaused } from '../../work/rows/can-run.ts'
import { currentState, currentWait } from '../../work/rows/current-state.ts'
import { type FailedAttempt, parseFailedAttempts } from '../../work/rows/failed-attempts.ts'
import { leaseOf, liveRunnersFrom } from '../../work/rows/holders.ts'
import { FIRST_IN_LINE, lineOf } from '../../work/rows/ordered.ts'
import { STAGE } from '../../work/rows/rows.ts'
import { isCancelRequested } from '../../work/rows/signals.ts'
import { hasEnded, type Wait } from '../../work/rows/states.ts'
import { NOUNS } from '../model/kinds.ts'
import type { WorkState, WorkSummary, WorkWait } from '../model.ts'
import { limited, TOO_LARGE, toReason } from '../paging/content.ts'
import { type BoundedReader, numberOrNull } from '../paging/reader.ts'
import { typeOf } from './work-types.ts'

interface SummaryRow
  extends Record<'id' | 'name', string>,
    Record<
      | 'kind'
      | 'work_key'
      | 'parent_id'
      | 'behind_id'
      | 'reason'
      | 'cause'
      | 'waits'
      | 'runner'
      | 'holder'
      | 'failure'
      | 'failed_attempts'
      | 'limits',
      string | null
    >,
    Record<
      'due_at_ms' | 'held_epoch' | 'started_at_ms' | 'claimed_at_ms' | 'ended_at_ms' | 'crashes',
      unknown
    >,
    Record<'can_run' | 'is_cancelled' | 'is_paused' | 'is_skipped' | 'compensated', unknown> {
  readonly state: WorkState
  readonly waits_for: WorkWait | null
}

/** Selects the column `waits` for a read of many items, because a wide saga has an entry for each branch. */
export const LIMITED_WAITS = limited('waits', 16_384)

/** Returns the items that exist, in the order of `ids`. */
export async function summarizeWork(reader: BoundedReader, ids: readonly string[]): Promise<WorkSummary[]> {
  if (ids.length === 0) return []
  const work = await readSummaries(reader, reader.store.dialect.isOneOf(sql`id`, 'text', ids))
  return work.sort((a, b) => ids.indexOf(a.id) - ids.indexOf(b.id))
}

/** `selection` is a condition on the work table, whose alias is `s`. It can end with ORDER BY and LIMIT. */
export async function readSummaries(reader: BoundedReader, selection: Sql): Promise<WorkSummary[]> {
  const { store, nowMs } = reader
  const failedAttempts = sql`
    select c.failed_attempts
    from ${store.table('work_call')} as c
    where c.incarnation = s.incarnation
      and c.failed_attempts is not null
      and c.kind <> 'compensate'
    order by c.begin_order desc
    limit 1`
  const limitsOfKind = sql`
    select r.limits
    from ${store.table('work_runner')} as r
    where r.name = s.name
      and r.owner = ''`
  const liveHolder = sql`
    select l.name
    from ${leaseOf(store, sql`s.holder`)} and l.epoch = s.held_epoch and ${isLeased(store)}`
  const anyRunner = sql`select r.owner from ${liveRunnersFrom(store)} and r.name = s.name limit 1`
  const compensatedCalls = sql`
    select count(*)
    from ${store.table('work_call')} as c
    where c.incarnation = s.incarnation
      and c.stage = ${STAGE.compensated}`
  const wasSkipped = sql`
    kind in ('job', 'schedule')
    and phase = 'completed'
    and exists (
      select 1
      from ${store.table('work_call')} as c
      where c.incarnation = s.incarnation
        and c.error = ${SKIPPED}
    )`
  const firstOfKey = sql`select nullif(q.id, s.id) from ${lineOf(store, sql`s.name`, sql`s.work_key`)} ${FIRST_IN_LINE}`
  const rows = await store.read<SummaryRow>(sql`
    select
      id, name, kind,
      coalesce(work_key, dedup_key) as work_key,
      parent_id, reason, cause, ${LIMITED_WAITS}, crashes,
      ${currentState(store)} as state,
      ${currentWait(store)} as waits_for,
      due_at_ms, held_epoch, started_at_ms, claimed_at_ms, ended_at_ms,
      (${failedAttempts}) as failed_attempts,
      (${limitsOfKind}) as limits,
      case when s.is_behind = 1 and s.ended_at_ms is null then (${firstOfKey}) end as behind_id,
      case when ${canRun(store)} then 1 else 0 end as can_run,
      case when ${isCancelRequested(store)} then 1 else 0 end as is_cancelled,
      case when ${isKindPaused(store, sql`s.name`)} then 1 else 0 end as is_paused,
      coalesce((${liveHolder}), (${anyRunner})) as runner,
      holder,
      (${compensatedCalls}) as compensated,
      case when ${wasSkipped} then 1 else 0 end as is_skipped,
      ${failureOf(store)} as failure
    from ${store.table('work')} as s
    where ${selection}`)
  return rows.map((row) => {
    const shown = (error: string | null) => error && toReason(reader, error, row.name)
    const dueAtMs = row.held_epoch === null && row.ended_at_ms === null ? numberOrNull(row.due_at_ms) : null
    const redacted = { ...row, reason: shown(row.reason), failure: shown(row.failure) }
    const why = explain(redacted, dueAtMs, nowMs)
    const problem = problemOf(redacted, why)
    return {
      id: row.id,
      name: row.name,
      type: typeOf(row.kind),
      key: row.work_key,
      state: row.state,
      waitsFor: row.waits_for,
      crashes: Number(row.crashes),
      why: capitalized(why),
      problem: problem && capitalized(problem),
      ...measure(row, nowMs),
      cause: row.cause,
      startedAtMs: Number(row.started_at_ms),
      endedAtMs: numberOrNull(row.ended_at_ms),
      dueAtMs,
      parentId: row.parent_id,
      behindId: row.behind_id,
      cancelRequested: Number(row.is_cancelled) === 1,
    }
  })
}

/**
 * Returns a subquery for the error that caused the item's current retry. Its value is null if no call is
 * being retried. The outer query must give the work table the alias `s`.
 */
export function failureOf(store: Store): Sql {
  return sql`(
    select c.failure
    from ${store.table('work_call')} as c
    where c.incarnation = s.incarnation
      and c.attempts > 0
      and c.stage < ${STAGE.compensated}
      and c.failure is not null
    limit 1
  )`
}

/** Parses the column `waits`. Returns none if `LIMITED_WAITS` has left them out. */
export function waitsOf(stored: string | null): Wait[] {
  return stored === null || stored === TOO_LARGE ? [] : JSON.parse(stored)
}

const WAIT_PHRASES: Readonly<Record<WorkWait, (name: string) => string>> = {
  code: (difference) => `matching code: ${difference}`,
  retry: (step) => `the retry of "${step}"`,
  reply: (step) => `the reply to "${step}"`,
  signal: (name) => `signal "${name}"`,
  child: (id) => `child "${id}"`,
  timer: (step) => `sleep "${step}"`,
}

/** The other cause of a mismatch between the code and the journal, besides a deploy. */
export const NOT_DETERMINISTIC =
  'the code is not deterministic, for example because it calls randomUUID() or Date.now() instead of s.id() or s.now()'

/** Returns the words that follow "waits for". */
export function describeWaits(stored: string | null): string {
  if (stored === TOO_LARGE) return 'many calls'
  return waitsOf(stored)
    .map((wait) => WAIT_PHRASES[wait.for](wait.name))
    .join(', ')
}

function capitalized(text: string): string {
  return text.replace(/^./, (first) => first.toUpperCase())
}

function measure(row: SummaryRow, nowMs: number): Pick<WorkSummary, 'attempts' | 'durationMs'> {
  const last = parseFailedAttempts(row.failed_attempts).at(-1)
  const hasMovedOn =
    last === undefined
      ? row.claimed_at_ms !== null
      : ['running', 'waiting', 'completed'].includes(row.state) && Number(row.is_skipped) === 0
  const attempts = (last?.number ?? 0) + Number(hasMovedOn)
  const isAttempting = row.state === 'running' && typeOf(row.kind) !== 'saga' && row.claimed_at_ms !== null
  if ((row.ended_at_ms === null && !isAttempting) || attempts === 0) return { attempts, durationMs: null }
  const endMs = Number(row.ended_at_ms ?? nowMs)
  const [fromMs, toMs] =
    last !== undefined && !hasMovedOn
      ? [last.beganAtMs, last.endedAtMs]
      : [beginOfAttempt(Number(row.claimed_at_ms), last, endMs), endMs]
  const durationMs = typeOf(row.kind) === 'saga' ? endMs - Number(row.started_at_ms) : toMs - fromMs
  return { attempts, durationMs: Math.max(0, durationMs) }
}

/**
 * Derives when a job's current attempt began, because only failed attempts are recorded. It began when the
 * job was claimed, or at the end of a retry delay during which the job stayed in memory.
 */
export function beginOfAttempt(
  claimedAtMs: number,
  previous: FailedAttempt | undefined,
  endMs: number,
): number {
  return Math.min(
    endMs,
    previous?.retryAtMs !== undefined && previous.endedAtMs >= claimedAtMs ? previous.retryAtMs : claimedAtMs,
  )
}

function problemOf(row: SummaryRow, why: string): string | null {
  const { state, reason, failure } = row
  if (state === 'failed' || state === 'stuck') return reason ?? why
  if (hasEnded(state)) return null
  const isHeldUp =
    row.waits_for === 'code' ||
    Number(row.crashes) >= SUSPECT_CRASHES ||
    (state === 'queued' && (row.runner === null || row.held_epoch !== null || Number(row.is_paused) === 1))
  return failure ?? (isHeldUp ? why : reason)
}

/** Returns one sentence that explains the item's state to an operator. */
function explain(row: SummaryRow, dueAtMs: number | null, nowMs: number): string {
  const { name, state, reason, runner, failure } = row
  const type = typeOf(row.kind)
  const recorded = reason ?? 'no reason is recorded'
  switch (state) {
    case 'completed':
      if (Number(row.is_skipped) === 1) return 'it counts as completed, because an operator has skipped it'
      return reason === null ? 'it has completed' : `it has completed; ${reason}`
    case 'failed':
    case 'cancelled':
      return type !== 'saga'
        ? `it finished as ${state}: ${recorded}`
        : `it finished as ${state}, with ${plural(Number(row.compensated), 'compensated call')}: ${recorded}`
    case 'stuck':
      return recorded
  }
  if (Number(row.is_paused) === 1)
    return `an operator has paused the ${NOUNS[type]}s named "${name}"${Number(row.is_cancelled) === 1 ? ', so its cancellation waits' : ''}`
  if (row.waits_for === 'code') {
    const causes = waitsOf(row.waits)[0]?.isInputRefused
      ? ''
      : `; either a deploy has changed the code, or ${NOT_DETERMINISTIC}`
    return `it is waiting for ${describeWaits(row.waits)}${causes}`
  }
  const until =
    dueAtMs !== null && dueAtMs > nowMs && failure !== null
      ? `until ${new Date(dueAtMs).toISOString()}, and then `
      : ''
  const absent = `it is waiting ${until}for a worker or a drain that includes the ${type} "${name}"`
  if (row.behind_id !== null && row.held_epoch === null)
    return `it is waiting for the job "${row.behind_id}", which is the first of its key`
  if (failure !== null) return `${failure}; ${runner === null ? absent : 'it is being retried'}`
  return runner === null ? absent : explainWait(row, NOUNS[type], dueAtMs, nowMs)
}

/** Explains an unfinished item that is not failing, and whose kind has a worker. */
function explainWait(row: SummaryRow, noun: string, dueAtMs: number | null, nowMs: number): string {
  const crashes = Number(row.crashes)
  const suspicion = `it is suspected of crashing its worker, which has died ${crashes} times in a row while it ran`
  if (row.held_epoch !== null) {
    if (row.runner !== row.holder)
      return `its worker ${row.holder} has stopped responding; another one will take over`
    const activity = typeOf(row.kind) === 'saga' ? 'has it in memory' : 'is running it'
    return `the worker ${row.holder} ${activity}${crashes >= SUSPECT_CRASHES ? `; ${suspicion}` : ''}`
  }
  const waits = describeWaits(row.waits)
  if (dueAtMs === null && waits !== '') return `it is waiting for ${waits}`
  if (dueAtMs !== null && dueAtMs > nowMs)
    return `it is waiting until ${new Date(dueAtMs).toISOString()}${waits && `: ${waits}`}`
  if (dueAtMs !== null && Number(row.can_run) === 0)
    return `it is waiting for an earlier ${noun} with the same debounce key to finish`
  if (crashes >= SUSPECT_CRASHES)
    return `${suspicion}, so it waits until a worker is running less work that is also suspected`
  return isLimited(JSON.parse(row.limits ?? '{}'))
    ? 'it is waiting for a free slot under its concurrency or rate limit'
    : 'it is due, and is waiting for a worker with a free slot'
}
