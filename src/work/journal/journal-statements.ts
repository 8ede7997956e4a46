/** The writes of a runner. They take effect only while it holds its lease and the item. */

import { byIndex } from '../../store/sql/planner.ts'
import { type Sql, type SqlValue, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { CALL, callValues, insertCallsFrom, upsertCallsFrom } from '../rows/call-statements.ts'
import { type Column, columns, columnsOf, rowsOf } from '../rows/columns.ts'
import { leaseOf } from '../rows/holders.ts'
import type { CallRow, NewItem, WorkChange } from '../rows/rows.ts'
import { insertStartsFrom, START, startValues } from '../rows/start-statements.ts'
import { WORK_WAITS } from '../rows/states.ts'
import {
  type CallAuthor,
  type Form,
  type Guard,
  IS_SAME_CLAIM,
  isNotCancelled,
  selectAhead,
} from './claim-guard.ts'
import { hasServerRun, isCallVersion } from './preconditions.ts'

/** The writes of one item within a batch. */
export interface WorkWrites extends CallAuthor {
  readonly name: string
  readonly start: NewItem | undefined
  readonly calls: readonly CallRow[]
  /** The positions of the calls that are not expected to have a row yet. */
  readonly newCalls: ReadonlySet<string>
  readonly change: WorkChange | undefined
}

export interface BatchResult {
  /** True if the lease was still valid. The batch skips all writes under a lost lease. */
  holds(guard: Guard): boolean
  /** The items that this batch has started, identified by their `incarnation` numbers. */
  readonly started: ReadonlySet<number>
  /**
   * The items (by `incarnation`) whose writes were skipped because the runner's memory disagrees with the
   * store: the item was claimed again, the store has lost its earlier writes, or it was cancelled.
   */
  readonly ahead: ReadonlySet<number>
  /** The rows that the batch's `claim` has returned. */
  readonly claimed: readonly object[]
  /** The `result` of the batch's `handOver`. */
  readonly successors: string | null
  /** The value of `dialect.serverRun`. A batch that only completes items does not read it. */
  readonly serverRun: number | undefined
}

/** A claim that can run inside the statement of a batch. */
export interface CarriedClaim {
  /**
   * Returns the claim as common table expressions, of which the last is `claimed`. They must evaluate the
   * condition `afterWrites` first, which makes PostgreSQL run the batch's writes before the claim.
   */
  expressions(afterWrites: Sql): Sql
  /** The columns of `claimed`. They include `id`. */
  readonly columns: Sql
}

/** The parts with which a batch of completions passes on the turns of ordered jobs. See claim/successors.ts. */
export interface HandOver {
  /** The common table expressions that come before and after `completed`. */
  readonly before: Sql
  readonly after: Sql
  /** An assignment for each completed row `s`. */
  readonly assignment: Sql
  /** A text that describes the successors that were claimed, or null. */
  readonly result: Sql
}

export interface BatchMode {
  readonly urgent: boolean
  readonly lockTimeoutMs: number
  readonly claim?: CarriedClaim | undefined
  readonly handOver?: HandOver | undefined
}

export const SHARED_BATCH: BatchMode = { urgent: true, lockTimeoutMs: 100 }

const GUARD = columns('guard guard_epoch')
const CHANGE = columns(
  'id incarnation name epoch holder phase held_epoch due_at_ms ended_at_ms output reason cause ' +
    'parked_at_ms waits_for waits started_at_ms',
)
const CHANGE_NAMES = columnsOf(CHANGE, '')
const CHANGE_COLUMNS = columnsOf(CHANGE)
/** This column contains the item's id if the same batch also starts the item. Otherwise it is null. */
const STARTS = columns('starts')
const COMPLETION = columns('incarnation id epoch claimed_at_ms ended_at_ms output position stage')
const COMPLETION_COLUMNS = columnsOf(COMPLETION)

function changeValues({ id, incarnation, name, guard, change }: WorkWrites): SqlValue[] {
  const { phase, held, dueAtMs, endedAtMs, output, reason, cause, parked } = change as WorkChange
  const waitsFor = parked && WORK_WAITS.find((wait) => parked.waits.some((one) => one.for === wait))
  const heldEpoch = held ? guard.leaseEpoch : null
  return [
    id,
    incarnation,
    name,
    guard.epoch,
    guard.owner,
    phase,
    heldEpoch,
    dueAtMs,
    endedAtMs,
    output,
    reason,
    cause ?? null,
    parked?.atMs ?? null,
    waitsFor ?? null,
    waitsFor === undefined ? null : JSON.stringify(parked?.waits),
    0,
  ]
}

/**
 * Writes everything in one statement, which is also one commit and one round trip.
 *
 * The lease and the items are read FOR KEY SHARE, so no revocation, release or claim overlaps the batch. If
 * one of them came first, the batch finds a different epoch and writes nothing. The next holder of an item
 * therefore sees every write of the previous epoch.
 *
 * The statement is idempotent, so a batch that got no reply can be resent: a call's row never returns to an
 * earlier stage, and an item's row changes only while it is marked as held by a runner. Except in `complete`,
 * updates use INSERT … ON CONFLICT, which always uses the primary key, even if the planner's statistics are
 * out of date. The rows of `newCalls` use a plain INSERT, which is cheaper but fails if they exist. A resent
 * batch therefore has no `newCalls`.
 *
 * The statement consists of the following parts, each of which is included only if the batch needs it:
 * - `held` locks the runner's lease, and reads its epoch.
 * - `ahead` finds the items whose writes must be skipped.
 * - `started` inserts new items.
 * - `begun` inserts new calls, and `called` updates the others.
 * - `changed` updates the rows of items.
 *
 * Each combination of parts is another prepared statement, whose plan takes about 0.5 MB on every connection,
 * so each new choice in this text can double the server's memory. To keep the combinations few, either all
 * parts use arrays or none does, and with arrays `begun` never comes without `called`.
 */
function batchStatement(store: Store, batch: readonly WorkWrites[], mode: BatchMode): Sql {
  const form = formOf(batch)
  const parts = [lockLease(store, batch, mode)]
  const starts = batch.filter(({ start }) => start !== undefined)
  const changes = batch.filter(({ change }) => change !== undefined)
  const ahead = selectAhead(store, batch, form)
  if (ahead !== undefined) parts.push(sql`ahead as (${ahead})`)
  const isValid = ahead === undefined ? HELD : HELD_AND_NOT_AHEAD
  if (starts.length > 0) parts.push(sql`started as (${insertStarts(store, starts, form, HELD)})`)
  const isStarted =
    starts.length > 0
      ? sql` and (g.starts is null or g.incarnation in (select incarnation from started))`
      : NOTHING
  const filter = sql`${isValid} where 1 = 1${isStarted}`
  const callsWhere = (matches: CallFilter) => sql`${callRows(store, batch, form, matches)}${filter}`
  if (hasCalls(batch, isNew)) parts.push(sql`begun as (${insertCallsFrom(store, callsWhere(isNew))})`)
  if (hasCalls(batch, form === 'arrays' ? isAny : isStored))
    parts.push(sql`called as (${upsertCallsFrom(store, callsWhere(isStored))})`)
  if (changes.length > 0) parts.push(sql`changed as (${upsertChanges(store, changes, form, isValid)})`)
  return sql`
    with ${sql.join(parts)}
    select
      (select epoch from held) as lease_epoch,
      ${hasServerRun(store) ? store.dialect.serverRun : sql`null`} as server_run,
      ${listOf('started', starts.length > 0)},
      ${listOf('ahead', ahead !== undefined)}`
}

function formOf(batch: readonly WorkWrites[]): Form {
  const fits = (written: WorkWrites): boolean =>
    written.preconditions.length <= 1 &&
    [isNew, isStored].every((matches) => written.calls.filter((row) => matches(written, row)).length <= 1)
  return batch.length === 1 && batch.every(fits) ? 'plain' : 'arrays'
}

type CallFilter = (written: WorkWrites, row: CallRow) => boolean

const isNew: CallFilter = ({ newCalls }, { position }) => newCalls.has(position)
const isStored: CallFilter = (written, row) => !isNew(written, row)
const isAny: CallFilter = () => true

function hasCalls(batch: readonly WorkWrites[], matches: CallFilter): boolean {
  return batch.some((written) => written.calls.some((row) => matches(written, row)))
}

/**
 * A cheaper version of `batchStatement`, for a batch that only completes items.
 *
 * A claim runs after the writes, so it can take the slots of the items that end in this batch. Both commit
 * together. Otherwise job 2 of a key could be claimed before the completion of job 1 had committed, and after
 * a crash job 1 would run again, out of order.
 */
function completionStatement(store: Store, batch: readonly WorkWrites[], mode: BatchMode): Sql {
  const { handOver } = mode
  const form = (mode.claim ?? handOver) === undefined ? formOf(batch) : 'arrays'
  const completed = complete(store, batch, form, handOver ? sql`, ${handOver.assignment}` : NOTHING)
  const parts = handOver ? sql`${handOver.before}, ${completed}, ${handOver.after}` : completed
  const writes = sql`${lockLease(store, batch, mode)}, ${parts}`
  const successors = handOver ? sql`, ${handOver.result} as successors` : NOTHING
  const results = sql`(select epoch from held) as lease_epoch, ${listOf('missed', true)}${successors}`
  if (mode.claim === undefined) return sql`with ${writes} select ${results}`
  // The left join keeps the row with the batch's results, even if nothing is claimed.
  return sql`
    with ${writes},
    ${mode.claim.expressions(sql`(select count(*) from held) + (select count(*) from completed) >= 0`)}
    select ${results}, ${mode.claim.columns}
    from (select 1) as batch
    left join claimed on true`
}

function lockLease(store: Store, batch: readonly WorkWrites[], mode: BatchMode): Sql {
  return sql`held as (${selectHeld(store, batch)} and ${limitLockWaits(mode)}${store.dialect.forKeyShare})`
}

/** Returns a column with the `incarnation` numbers of a common table expression, separated by commas. */
function listOf(name: 'started' | 'ahead' | 'missed', exists: boolean): Sql {
  const list = exists ? `(select string_agg(incarnation::text, ',') from ${name})` : 'null'
  return sql.raw(`${list} as ${name}`)
}

/**
 * True if the item's only write is its completion, and it takes at most one lookup to verify that the store
 * still has its earlier writes. Most jobs end like this, and `complete` has a cheaper statement for them.
 */
export function isOnlyCompletion({ start, calls, change, preconditions, isDecisive }: WorkWrites): boolean {
  const [precondition] = preconditions
  const isPlain =
    precondition === 'held' ||
    (isCallVersion(precondition) && precondition.attempts === 0 && precondition.deliveryOrder === 0)
  const isOnlyChange = start === undefined && calls.length === 0 && preconditions.length === 1 && isPlain
  return isOnlyChange && isDecisive === true && change?.phase === 'completed' && !change.held
}

/**
 * Returns the common table expressions for the items whose only write is their completion:
 * - `completions` lists them, if the runner's lease is still valid.
 * - `completed` updates their rows. Its WHERE clause includes the checks of `selectAhead`, which saves a
 *   lookup and a row lock. It finds its rows with `id = any(…)`, because a join on the id would let the
 *   planner scan the whole index. Nor does it join `completions`, because PostgreSQL would copy each of its rows
 *   once for every item.
 * - `missed` lists those that were not updated, unless an earlier copy of this batch has completed them.
 */
function complete(store: Store, completions: readonly WorkWrites[], form: Form, further: Sql): Sql {
  const item = store.table('work')
  const rows = guarded(
    store,
    COMPLETION,
    completions,
    form,
    ({ id, incarnation, guard, claimedAtMs, change, preconditions: [precondition] }) => {
      const written = isCallVersion(precondition) ? [precondition.position, precondition.stage] : [null, 0]
      const end = [change?.endedAtMs ?? null, change?.output ?? null]
      return [[incarnation, id, guard.epoch, claimedAtMs, ...end, ...written]]
    },
  )
  const hasEarlierWrite = sql`(
    select c.stage >= g.stage
    from ${store.table('work_call')} as c
    where c.incarnation = g.incarnation
      and c.position = g.position
  )`
  const wasWrittenBefore = sql`(
    select s.held_epoch is null
    from ${item} as s
    where s.id = g.id
      and ${IS_SAME_CLAIM.g}
  )`
  return sql`
    completions as materialized (
      select ${COMPLETION_COLUMNS}, g.guard as holder
      from ${rows}${HELD}
    ),
    completed as (
      update ${item} as s
      set phase = 'completed',
        held_epoch = null,
        (ended_at_ms, output) = (
          select g.ended_at_ms, g.output from completions as g where ${IS_SAME_CLAIM.g} limit 1
        ),
        due_at_ms = null,
        is_ready = 0,
        crashes = 0,
        interruptions = 0,
        mismatched_at_ms = null,
        mismatched_by = null${further}
      where s.id = any(array(select id from completions))
        and (select g.position is null or ${hasEarlierWrite} from completions as g where ${IS_SAME_CLAIM.g} limit 1)
        and s.held_epoch is not null
        and ${isNotCancelled(store)}
      returning s.incarnation
    ),
    missed as (
      select incarnation
      from completions as g
      where incarnation <> all (array(select incarnation from completed))
        and ${wasWrittenBefore} is not true
    )`
}

async function readIncarnations(tx: Transaction, statement: Sql | undefined): Promise<Set<number>> {
  const rows = statement === undefined ? [] : await tx.query<{ incarnation: unknown }>(statement)
  return new Set(rows.map((row) => Number(row.incarnation)))
}

const HELD = sql.raw(' join held on held.name = g.guard and held.epoch = g.guard_epoch')
const HELD_AND_NOT_AHEAD = sql`${HELD} and g.incarnation <> all (array(select incarnation from ahead))`
const IS_MISMATCH = sql.raw("excluded.waits_for = 'code'")
const NOTHING = sql.raw('')

/** Returns a condition that is always true, and limits each wait for a lock until the transaction ends. */
export function limitLockWaits({ lockTimeoutMs }: BatchMode): Sql {
  return sql`(select set_config('lock_timeout', ${String(lockTimeoutMs)}, true)) is not null`
}

/** Selects the lease of the runner, with its current epoch. */
function selectHeld(store: Store, batch: readonly { readonly guard: Guard }[]): Sql {
  return sql`select name, epoch from ${leaseOf(store, ownerOf(batch))}`
}

function ownerOf(batch: readonly { readonly guard: Guard }[]): string {
  return batch.at(-1)?.guard.owner ?? ''
}

function insertStarts(store: Store, starts: readonly WorkWrites[], form: Form, join: Sql): Sql {
  const rows = guarded(store, START, starts, form, ({ start }) => [startValues(start as NewItem)])
  return insertStartsFrom(store, sql`${rows}${join}`)
}

/** Returns the table expression of the calls that match. */
function callRows(store: Store, batch: readonly WorkWrites[], form: Form, matches: CallFilter): Sql {
  return guarded(store, [...STARTS, ...CALL], batch, form, (written) =>
    written.calls
      .filter((row) => matches(written, row))
      .map((row) => [written.start?.id ?? null, ...callValues(written.incarnation, row)]),
  )
}

/**
 * Updates an item's row only while a runner holds the item. For example, once a batch has parked an item, a
 * duplicate of that batch cannot change the row.
 */
function upsertChanges(store: Store, changes: readonly WorkWrites[], form: Form, join: Sql): Sql {
  const rows = guarded(store, CHANGE, changes, form, (written) => [changeValues(written)])
  // The row exists, so only the update runs. Any change resets the counts of crashes and interruptions. The
  // `mismatched_` columns keep their values only while the item waits for matching code.
  return sql`
    insert into ${store.table('work')} as current (${CHANGE_NAMES})
    select ${CHANGE_COLUMNS}
    from ${rows}${join}
    where 1 = 1
    on conflict (id) do update
    set phase = excluded.phase,
      cause = excluded.cause,
      parked_at_ms = excluded.parked_at_ms,
      waits_for = excluded.waits_for,
      waits = excluded.waits,
      is_ready = 0,
      held_epoch = excluded.held_epoch,
      ended_at_ms = excluded.ended_at_ms,
      due_at_ms = excluded.due_at_ms,
      mismatched_by = case when ${IS_MISMATCH} then current.mismatched_by end,
      output = excluded.output,
      reason = excluded.reason,
      crashes = 0,
      interruptions = 0,
      mismatched_at_ms = case
        when ${IS_MISMATCH} then coalesce(current.mismatched_at_ms, ${store.dialect.nowMs})
      end
    where current.incarnation = excluded.incarnation
      and current.epoch = excluded.epoch
      and current.held_epoch is not null`
}

function guarded(
  store: Store,
  list: readonly Column[],
  batch: readonly WorkWrites[],
  form: Form,
  valuesOf: (written: WorkWrites) => readonly SqlValue[][],
): Sql {
  const rows = batch.flatMap((written) =>
    valuesOf(written).map((values) => [written.guard.owner, written.guard.leaseEpoch, ...values]),
  )
  const all = [...GUARD, ...list]
  return form === 'arrays' ? store.dialect.rowsAs('g', all, rows) : rowsOf(store.dialect, 'g', all, rows)
}

type StoredEpoch = string | number | bigint

/** A batch returns one row, or one for each item that it has claimed. */
interface ResultRow extends Partial<Record<'started' | 'ahead' | 'missed' | 'successors', string | null>> {
  readonly lease_epoch: StoredEpoch | null
  readonly server_run?: unknown
  readonly id?: string | null
}

function toResult(batch: readonly WorkWrites[], rows: readonly ResultRow[]): BatchResult {
  const { lease_epoch, server_run = null, started, ahead, missed, successors = null } = rows[0] as ResultRow
  const parse = (list?: string | null): number[] => list?.split(',').map(Number) ?? []
  return {
    holds: holdsUnder(batch, lease_epoch),
    started: new Set(parse(started)),
    ahead: new Set([...parse(ahead), ...parse(missed)]),
    claimed: rows.filter(({ id }) => typeof id === 'string'),
    successors,
    serverRun: server_run === null ? undefined : Number(server_run),
  }
}

/**
 * Returns the `holds` of a `BatchResult`. `stored` is the lease's epoch as `selectHeld` has read it, or null
 * if the lease does not exist.
 */
function holdsUnder(batch: readonly WorkWrites[], stored: StoredEpoch | null): BatchResult['holds'] {
  const epoch = stored === null ? undefined : BigInt(stored)
  return ({ owner, leaseEpoch }) => leaseEpoch === epoch && owner === ownerOf(batch)
}

export async function commitBatch(
  store: Store,
  batch: readonly WorkWrites[],
  mode = SHARED_BATCH,
): Promise<BatchResult> {
  const { urgent } = mode
  if (!store.dialect.writableCte) return store.transaction((tx) => writeBatch(tx, batch, mode), { urgent })
  const build = batch.every(isOnlyCompletion) ? completionStatement : batchStatement
  const statement = byIndex(build(store, batch, mode))
  return toResult(batch, await store.autocommit<ResultRow>(statement, { urgent }))
}

export async function writeBatch(
  tx: Transaction,
  batch: readonly WorkWrites[],
  mode = SHARED_BATCH,
): Promise<BatchResult> {
  const { store } = tx
  // Completions are written like any other change here. The cheaper UPDATE in `complete` needs the planner
  // settings of `byIndex`, which do not apply inside a transaction. Without them, PostgreSQL could cache a
  // plan that scans the table.
  if (store.dialect.writableCte) {
    // With arrays, PostgreSQL may plan each execution, so a part for new calls would cost more than it saves.
    const written =
      formOf(batch) === 'plain' ? batch : batch.map((one) => ({ ...one, newCalls: new Set<string>() }))
    return toResult(batch, await tx.query<ResultRow>(batchStatement(store, written, mode)))
  }
  const [lease] = await tx.query<{ epoch: StoredEpoch }>(selectHeld(store, batch))
  const holds = holdsUnder(batch, lease?.epoch ?? null)
  const ahead = await readIncarnations(tx, selectAhead(store, batch, 'arrays'))
  const valid = batch.filter(({ guard, incarnation }) => holds(guard) && !ahead.has(incarnation))
  const starts = valid.filter(({ start }) => start !== undefined)
  const started = await readIncarnations(
    tx,
    starts.length > 0 ? insertStarts(store, starts, 'arrays', NOTHING) : undefined,
  )
  const existing = valid.filter(({ start }) => start === undefined || started.has(start.incarnation))
  if (hasCalls(existing, isAny))
    await tx.execute(upsertCallsFrom(store, sql`${callRows(store, existing, 'arrays', isAny)} where 1 = 1`))
  const changes = existing.filter(({ change }) => change !== undefined)
  if (changes.length > 0) await tx.execute(upsertChanges(store, changes, 'arrays', NOTHING))
  return { holds, started, ahead, claimed: [], successors: null, serverRun: undefined }
}
