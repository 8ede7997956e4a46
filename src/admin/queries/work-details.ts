import { parseJsonOr } from '../../core/validation/json.ts'
import { sql } from '../../store/sql/sql.ts'
import { decide, failingCalls, SKIPPED } from '../../work/operator/operator-actions.ts'
import type { JournalTree } from '../../work/replay/restart/journal-tree.ts'
import type { FailedAttempt } from '../../work/rows/failed-attempts.ts'
import { callerOf, JOB_CALL, parseIdentity, RECEIPT_PATH, STAGE } from '../../work/rows/rows.ts'
import { IS_APPLICATION_SIGNAL, isPastNoReturn, readReceived } from '../../work/rows/signals.ts'
import { isForward } from '../../work/rows/states.ts'
import type { AttemptView, ContentOrigin, WorkAction, WorkDetailsView, WorkSummary } from '../model.ts'
import { CONTENT_BYTES_MAX, limited, toContent, toErrorView, toReason } from '../paging/content.ts'
import { readJournal } from '../paging/journals.ts'
import { type BoundedReader, numberOrNull } from '../paging/reader.ts'
import { type AwaitedReply, findSagaDeadLetters } from './saga-dead-letters.ts'
import { countWork } from './work-list.ts'
import { beginOfAttempt, summarizeWork, waitsOf } from './work-summaries.ts'
import { type Call, failuresOf, toAttemptView, toTimeline } from './work-timeline.ts'

const CALLS_MAX = 500
const SIGNALS_MAX = 100
const RESULT_BYTES_MAX = 16_384

interface DetailsRow
  extends Record<'input' | 'output' | 'progress' | 'reason' | 'waits' | 'holder', string | null> {
  readonly incarnation: string
  readonly retry_id: unknown
  readonly claimed_at_ms: unknown
  readonly is_erased: unknown
  readonly is_past_no_return: unknown
}

/**
 * Logs and participants print an id with a suffix, as in `order-7~k3f9`. This function removes the suffix,
 * unless an item has exactly the given id.
 */
export async function resolveWorkId({ store }: BoundedReader, given: string): Promise<string> {
  const withoutSuffix = parseIdentity(given)?.id
  if (!withoutSuffix) return given
  const exact = await store.read(sql`select 1 as found from ${store.table('work')} where id = ${given}`)
  return exact.length > 0 ? given : withoutSuffix
}

export async function readWorkDetails(reader: BoundedReader, given: string): Promise<WorkDetailsView | null> {
  const id = await resolveWorkId(reader, given)
  const [summary] = await summarizeWork(reader, [id])
  const [row] = await readDetailsRows(reader, id)
  if (summary === undefined || row === undefined) return null
  const content = (kind: ContentOrigin['kind'], text: string | null) =>
    text === null ? null : toContent(reader, text, { kind, name: summary.name })
  const subject = { reader, item: summary, reason: row.reason }
  const calls = withImpliedCall(await readLastCalls(reader, row), summary, row)
  const jobCall =
    summary.type === 'saga' ? undefined : calls.find(({ position }) => position === JOB_CALL.position)
  const failures = failuresOf(jobCall)
  const isReceived = await readReceived(
    { store: reader.store, query: reader.store.query },
    Number(row.incarnation),
  )
  const awaitedSignals = waitsOf(row.waits).flatMap((wait) => (wait.for === 'signal' ? wait.name : []))
  const retried =
    summary.endedAtMs === null && summary.state !== 'stuck'
      ? calls.find(({ failure, attempts }) => failure !== null && attempts > 0)
      : undefined
  const error = retried?.failure ?? row.reason
  // Read the whole journal only for failed, stuck and retrying items. The actions available for other items
  // do not depend on it.
  const needsJournal = summary.cause !== null || summary.state === 'stuck' || retried !== undefined
  const tree = needsJournal ? await readJournal(reader.store, id) : undefined
  const awaitedReplies: AwaitedReply[] = (isForward(summary.state) ? calls : [])
    .filter(({ kind, stage }) => kind === 'message' && Number(stage) === STAGE.begun)
    .map(({ step, caller, result }) => ({
      step,
      caller:
        caller ?? callerOf({ id, incarnation: Number(row.incarnation), retryId: numberOrNull(row.retry_id) }),
      commandKey: parseJsonOr(result ?? 'null', null) as string | null,
    }))
  return {
    ...summary,
    error: error && summary.state !== 'cancelled' ? toErrorView(reader, error, summary.name) : null,
    actions: actionsOf(summary, row, tree, awaitedSignals),
    children: summary.type === 'saga' ? await countWork(reader, { parent: id }) : [],
    awaitedSignals,
    deadLetters: awaitedReplies.length === 0 ? [] : await findSagaDeadLetters(reader, awaitedReplies),
    input: content('input', row.input),
    output: content('output', row.output),
    progress: content('progress', row.progress),
    timeline: toTimeline(subject, calls.slice(0, limitOf(reader, CALLS_MAX)).reverse()),
    latestAttempts: [
      ...failures.map((attempt) => toAttemptView(subject, attempt)),
      ...(jobCall?.error === SKIPPED ? [] : currentAttempt(summary, row, failures.at(-1), reader.nowMs)),
    ],
    hasEarlierCalls: calls.length > limitOf(reader, CALLS_MAX),
    signals: (await readLastSignals(reader, id)).reverse().map((signal) => ({
      name: signal.name,
      sentAtMs: Number(signal.sent_at_ms),
      received: isReceived(signal),
      ...(signal.refusal !== null &&
        !isReceived(signal) && { refusal: toReason(reader, signal.refusal, summary.name) }),
      payload: content('signal', signal.payload),
    })),
    nowMs: reader.nowMs,
  }
}

function actionsOf(
  { state, waitsFor, cancelRequested, endedAtMs, parentId, type }: WorkSummary,
  row: DetailsRow,
  tree: JournalTree | undefined,
  awaitedSignals: readonly string[],
): WorkAction[] {
  const isOpen = (action: 'work.retry' | 'work.skip' | 'work.compensate'): boolean => {
    const decision = tree && decide(tree, { action, acceptRisk: true })
    return decision !== undefined && (!('refusal' in decision) || decision.repeats !== undefined)
  }
  // Still offer an action that is only rejected because an attempt is running, or because several calls are failing.
  const isRetrying = tree !== undefined && state !== 'stuck' && failingCalls(tree).length > 0
  const mayGoBack =
    endedAtMs === null
      ? isForward(state) && waitsFor === 'code'
      : type === 'saga' && parentId === null && Number(row.is_erased) === 0
  const applies: Record<WorkAction, boolean> = {
    'work.run': state === 'scheduled',
    'work.retry': isOpen('work.retry') || isRetrying || mayGoBack,
    'work.skip': isOpen('work.skip') || isRetrying,
    'work.compensate': isOpen('work.compensate'),
    // While the saga waits for a reply, offer this action only if a parallel branch waits for a signal.
    'sagas.signal':
      isForward(state) &&
      type === 'saga' &&
      !cancelRequested &&
      (waitsFor !== 'reply' || awaitedSignals.length > 0),
    'work.cancel': isForward(state) && !cancelRequested && Number(row.is_past_no_return) === 0,
    'work.abandon': endedAtMs === null,
    'work.purge': endedAtMs !== null,
  }
  return (Object.keys(applies) as WorkAction[]).filter((action) => applies[action])
}

/**
 * Adds a job's call to `calls` if its first attempt is running or has succeeded, because the journal has no
 * row for such a call. `calls` are newest first.
 */
function withImpliedCall(calls: Call[], { type, state, endedAtMs }: WorkSummary, row: DetailsRow): Call[] {
  const isStored = calls.some(({ position }) => position === JOB_CALL.position)
  if (type !== 'job' || isStored || (state !== 'running' && state !== 'completed')) return calls
  const progress =
    state === 'completed'
      ? { stage: STAGE.settled, outcome: 'done' as const }
      : { stage: STAGE.begun, outcome: null }
  const times = {
    began_at_ms: row.claimed_at_ms,
    settled_at_ms: endedAtMs,
    due_at_ms: null,
    finished_at_ms: null,
  }
  const withoutFailure = { attempts: 0, error: null, failure: null, failed_attempts: null }
  return [
    ...calls,
    { ...JOB_CALL, ...progress, ...times, ...withoutFailure, result: row.output, caller: null },
  ]
}

/**
 * Returns a job's running or successful attempt. It is derived from the job's own row, because the journal
 * records only failed attempts.
 */
function currentAttempt(
  { type, state, endedAtMs }: WorkSummary,
  { holder, claimed_at_ms }: DetailsRow,
  previous: FailedAttempt | undefined,
  nowMs: number,
): AttemptView[] {
  if (type === 'saga' || holder === null || (state !== 'running' && state !== 'completed')) return []
  return [
    {
      number: (previous?.number ?? 0) + 1,
      outcome: state === 'running' ? state : 'done',
      beganAtMs: beginOfAttempt(Number(claimed_at_ms), previous, endedAtMs ?? nowMs),
      endedAtMs,
      worker: holder,
      error: null,
    },
  ]
}

/**
 * Returns the limit in rows or bytes for a read. `limit` does not apply to the command line, which shows
 * whole journals.
 */
function limitOf({ isExact, maxCount }: BoundedReader, limit: number): number {
  return isExact ? maxCount : limit
}

function readDetailsRows(reader: BoundedReader, id: string): Promise<DetailsRow[]> {
  const { store } = reader
  const maxBytes = limitOf(reader, CONTENT_BYTES_MAX)
  return store.read(sql`
    select
      incarnation, retry_id, is_erased, reason, waits, holder, claimed_at_ms, ${limited('input', maxBytes)},
      ${limited('output', maxBytes)}, ${limited('progress', maxBytes)},
      case when ${isPastNoReturn(store, sql`s`)} then 1 else 0 end as is_past_no_return
    from ${store.table('work')} as s
    where id = ${id}`)
}

function readLastCalls(reader: BoundedReader, { incarnation }: DetailsRow): Promise<Call[]> {
  const { store } = reader
  return store.read(sql`
    select
      position, stage, kind, step, outcome,
      ${limited('result', limitOf(reader, RESULT_BYTES_MAX))},
      error, attempts, caller,
      case when attempts > 0 or failure = ${SKIPPED} then failure end as failure,
      failed_attempts, due_at_ms, began_at_ms, settled_at_ms, finished_at_ms
    from ${store.table('work_call')}
    where incarnation = ${incarnation}
      and kind <> 'seeds'
      and position not like ${`${RECEIPT_PATH}%`}
    order by begin_order desc, kind = 'job-transaction' desc, began_at_ms desc
    limit ${limitOf(reader, CALLS_MAX) + 1}`)
}

/** Reads an item's newest signals. `+ 0` keeps the planner from scanning all signals in primary key order. */
function readLastSignals(reader: BoundedReader, id: string) {
  const { store } = reader
  return store.read<{
    id: string
    name: string
    sent_at_ms: unknown
    refusal: string | null
    payload: string | null
  }>(sql`
    select id, name, sent_at_ms, refusal, ${limited('payload', limitOf(reader, RESULT_BYTES_MAX))}
    from ${store.table('work_signal')}
    where incarnation = (select incarnation from ${store.table('work')} where id = ${id})
      and ${IS_APPLICATION_SIGNAL}
    order by number + 0 desc
    limit ${limitOf(reader, SIGNALS_MAX)}`)
}
