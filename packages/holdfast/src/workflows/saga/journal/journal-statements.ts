/** The journal's SQL statements. A runner's writes take effect only while it holds the partition's lease. */
import type { Dialect, InsertColumn } from '../../../store/sql/dialect.ts'
import { Sql, type SqlPart, type SqlValue, sql } from '../../../store/sql/sql.ts'
import type { Store, Transaction, TransactionBase } from '../../../store/store.ts'
import { query, type Steps } from '../../../store/transaction/steps.ts'
import { ownedLeases } from './owned-leases.ts'
import { type CallRow, type NewSaga, type SagaChange, STAGE } from './rows.ts'

/**
 * Identifies the lease under which a runner writes. The epoch alone is not enough, because a store that was
 * restored from a backup can assign the same epoch to another runner.
 */
export interface Guard {
  readonly partition: string
  readonly owner: string
  readonly epoch: bigint
}

/**
 * Describes an earlier write of a saga. The next write is rejected if the store has lost this earlier write,
 * for example in a failover. The value is a version of a call's row, or `held` for the write that assigned
 * the saga to its runner.
 */
export type Premise = Pick<CallRow, 'position' | 'stage' | 'attempts'> | 'held'

/** The writes of one saga within a batch. */
export interface SagaWrites {
  readonly guard: Guard
  readonly id: string
  readonly name: string
  readonly incarnation: number
  readonly premises: readonly Premise[]
  readonly start: NewSaga | undefined
  readonly calls: readonly CallRow[]
  readonly change: SagaChange | undefined
}

export interface BatchResult {
  /** True if the lease was still valid. The batch skips all writes under a lost lease. */
  holds(guard: Guard): boolean
  /** The sagas that this batch has started, identified by their `incarnation` numbers. */
  readonly started: ReadonlySet<number>
  /** The sagas (by `incarnation`) that were skipped because the store has lost their earlier writes. */
  readonly ahead: ReadonlySet<number>
}

const TYPES: Readonly<Record<string, InsertColumn['type']>> = Object.fromEntries([
  ...['begin_order', 'stage', 'ids_drawn', 'attempts', 'failures', 'priority', 'begun'].map((name) => [
    name,
    'integer',
  ]),
  ...['incarnation', 'parent_incarnation', 'held_epoch', 'guard_epoch'].map((name) => [name, 'bigint']),
  ...['after_ms', 'timeout_ms', 'started_at_ms', 'due_at_ms', 'ended_at_ms'].map((name) => [name, 'bigint']),
  ...['began_at_ms', 'settled_at_ms', 'finished_at_ms'].map((name) => [name, 'bigint']),
])

const columns = (names: string): readonly InsertColumn[] =>
  names.split(' ').map((name) => ({ name, type: TYPES[name] ?? 'text' }))

const GUARD = columns('guard guard_epoch')
const START = columns(
  'id incarnation name partition_name held_epoch priority started_at_ms after_ms timeout_ms parent_id parent_incarnation flow_key input_hash input continues context',
)
const CHANGE = columns(
  'id incarnation name partition_name state held_epoch due_at_ms ended_at_ms output reason started_at_ms',
)
const CALL = columns(
  'incarnation position begin_order stage kind step input_hash ids_drawn outcome result error attempts failures due_at_ms began_at_ms settled_at_ms finished_at_ms caller',
)
/** This column contains the saga's id if the same batch also starts the saga. Otherwise it is null. */
const STARTS = columns('starts')
const PREMISE = columns('id incarnation position stage attempts')

function startValues(saga: NewSaga): SqlValue[] {
  return [
    saga.id,
    saga.incarnation,
    saga.name,
    saga.partition,
    saga.heldEpoch,
    saga.priority,
    saga.startedAtMs,
    saga.delayMs,
    saga.timeoutMs,
    saga.parentId,
    saga.parentIncarnation,
    saga.flowKey,
    saga.inputHash,
    saga.input,
    saga.continues,
    saga.context,
  ]
}

function changeValues({ id, incarnation, name, guard, change }: SagaWrites): SqlValue[] {
  const { state, held, dueAtMs, endedAtMs, output, reason } = change as SagaChange
  const heldEpoch = held ? guard.epoch : null
  return [id, incarnation, name, guard.partition, state, heldEpoch, dueAtMs, endedAtMs, output, reason, 0]
}

function callValues(incarnation: number, row: CallRow): SqlValue[] {
  return [
    incarnation,
    row.position,
    row.beginOrder,
    row.stage,
    row.kind,
    row.step,
    row.inputHash,
    row.idsDrawn,
    row.outcome,
    row.result,
    row.error,
    row.attempts,
    row.failures,
    row.dueAtMs,
    row.beganAtMs,
    row.settledAtMs,
    row.finishedAtMs,
    row.caller,
  ]
}

// --- starts ------------------------------------------------------------------------------------------------

const START_NAMES = sql.raw(
  'id, incarnation, name, partition_name, state, held_epoch, begun, priority, started_at_ms, due_at_ms, deadline_at_ms, parent_id, parent_incarnation, flow_key, input_hash, input, continues, context',
)

/** Selects the rows of new sagas. The start time defaults to the current time on the store's clock. */
function selectStarts({ dialect: { nowMs } }: Store, from: Sql): Sql {
  const startedAtMs = sql`coalesce(g.started_at_ms, ${nowMs})`
  return sql`select g.id, g.incarnation, g.name, g.partition_name, 'running', g.held_epoch,
    case when g.held_epoch is null then 0 else 1 end, g.priority, ${startedAtMs}, ${startedAtMs} + g.after_ms,
    ${startedAtMs} + g.after_ms + g.timeout_ms, g.parent_id, g.parent_incarnation, g.flow_key, g.input_hash, g.input, g.continues, g.context
    from ${from} where 1 = 1`
}

/**
 * If a batch is sent twice, the saga's row already exists. The update changes nothing, but makes RETURNING
 * include that row. No row is returned if the id belongs to another saga.
 */
const UNLESS_TAKEN = sql.raw(`on conflict (id) do update set incarnation = current.incarnation
  where current.incarnation = excluded.incarnation returning id, incarnation, started_at_ms`)

function startStatement(store: Store, sagas: readonly NewSaga[]): Sql {
  const rows = rowsOf(store.dialect, 'g', START, sagas.map(startValues))
  return sql`insert into ${store.table('saga')} as current (${START_NAMES}) ${selectStarts(store, rows)} ${UNLESS_TAKEN}`
}

/** Inserts sagas and returns their start times by id. Omits ids that belong to other sagas. */
export async function insertSagas(
  tx: Transaction,
  sagas: readonly NewSaga[],
): Promise<ReadonlyMap<string, number>> {
  const rows = await tx.query<{ id: string; started_at_ms: unknown }>(startStatement(tx.store, sagas))
  return new Map(rows.map((row) => [row.id, Number(row.started_at_ms)]))
}

/** Inserts a saga and returns its start time. Returns undefined if the id belongs to another saga. */
export function* insertSaga(tx: Transaction, saga: NewSaga): Steps<number | undefined> {
  const [row] = yield* query<{ started_at_ms: unknown }>(tx, startStatement(tx.store, [saga]))
  return row && Number(row.started_at_ms)
}

// --- the batch ---------------------------------------------------------------------------------------------

/**
 * Writes everything in one statement, which is also one commit and one round trip.
 *
 * The leases are read FOR KEY SHARE, so a takeover waits for the batch. If the takeover came first, the batch
 * finds a different epoch and writes nothing, because all rows are joined with the leases. The next holder of
 * a partition therefore sees every write of the previous epoch.
 *
 * The statement is idempotent, so a batch that got no reply can be resent: a call's row never returns to an
 * earlier stage, and a saga's row changes only while it is marked as held by a runner. Updates use INSERT …
 * ON CONFLICT, which always uses the primary key, even if the planner's statistics are out of date.
 */
function batchStatement(store: Store, batch: readonly SagaWrites[]): Sql {
  const parts: Sql[] = [sql`held as (${selectHeld(store, batch)}${store.dialect.forKeyShare})`]
  const starts = batch.filter(({ start }) => start !== undefined)
  const changes = batch.filter(({ change }) => change !== undefined)
  const ahead = selectAhead(store, batch)
  if (ahead !== undefined) parts.push(sql`ahead as (${ahead})`)
  const isValid = ahead === undefined ? HELD : HELD_AND_NOT_AHEAD
  if (starts.length > 0) parts.push(sql`started as (${insertStarts(store, starts, HELD)})`)
  if (batch.some(({ calls }) => calls.length > 0)) {
    const isStarted =
      starts.length > 0
        ? sql` and (g.starts is null or g.incarnation in (select incarnation from started))`
        : sql``
    parts.push(sql`called as (${upsertCalls(store, batch, sql`${isValid} where 1 = 1${isStarted}`)})`)
  }
  if (changes.length > 0) parts.push(sql`changed as (${upsertChanges(store, changes, isValid)})`)
  const started =
    starts.length > 0 ? sql` union all select 'started', null, incarnation from started` : NOTHING
  const refused = ahead === undefined ? NOTHING : sql` union all select 'ahead', null, incarnation from ahead`
  return sql`with ${sql.join(parts)} select name, epoch, cast(null as bigint) as incarnation from held${started}${refused}`
}

/**
 * Builds a query that finds sagas with lost writes. Each entry of `premises` costs one primary key lookup.
 * Returns undefined if there is nothing to check.
 */
function selectAhead(
  { dialect, table }: Store,
  batch: readonly Pick<SagaWrites, 'id' | 'incarnation' | 'premises'>[],
): Sql | undefined {
  const rows = batch.flatMap(({ id, incarnation, premises }) =>
    premises.map((p) =>
      p === 'held' ? [id, incarnation, null, 0, 0] : [null, incarnation, p.position, p.stage, p.attempts],
    ),
  )
  if (rows.length === 0) return undefined
  return sql`select p.incarnation from ${rowsOf(dialect, 'p', PREMISE, rows)} where case when p.position is null
    then (select s.incarnation = p.incarnation and s.held_epoch is not null from ${table('saga')} as s where s.id = p.id)
    else (select (c.stage, c.attempts) >= (p.stage, p.attempts) from ${table('saga_call')} as c
      where c.incarnation = p.incarnation and c.position = p.position) end is not true`
}

async function readIncarnations(tx: Transaction, statement: Sql | undefined): Promise<Set<number>> {
  const rows = statement === undefined ? [] : await tx.query<{ incarnation: unknown }>(statement)
  return new Set(rows.map((row) => Number(row.incarnation)))
}

const HELD = sql.raw(' join held on held.name = g.guard and held.epoch = g.guard_epoch')
const HELD_AND_NOT_AHEAD = sql`${HELD} and g.incarnation <> all (array(select incarnation from ahead))`
const NOTHING = sql.raw('')

/** Selects the leases of the batch, omitting those that the runner has lost. */
function selectHeld(store: Store, batch: readonly { readonly guard: Guard }[]): Sql {
  const leases = batch.map(({ guard }) => ({ name: guard.partition, owner: guard.owner }))
  return sql`select name, epoch from ${ownedLeases(store, leases)}`
}

function insertStarts(store: Store, starts: readonly SagaWrites[], join: Sql): Sql {
  const rows = guarded(store, START, starts, ({ start }) => [startValues(start as NewSaga)])
  return sql`insert into ${store.table('saga')} as current (${START_NAMES}) ${selectStarts(store, sql`${rows}${join}`)} ${UNLESS_TAKEN}`
}

function upsertCalls(store: Store, batch: readonly SagaWrites[], joinAndWhere: Sql): Sql {
  const rows = guarded(store, [...STARTS, ...CALL], batch, ({ incarnation, start, calls }) =>
    calls.map((row) => [start?.id ?? null, ...callValues(incarnation, row)]),
  )
  return sql`insert into ${store.table('saga_call')} as current (${sql.names(CALL)})
    select ${columnsOf(CALL)} from ${rows}${joinAndWhere} ${FORWARD}`
}

/** Ignores late or repeated writes: an update must advance the call's stage or its attempt count. */
const FORWARD =
  sql.raw(`on conflict (incarnation, position) do update set stage = excluded.stage, outcome = excluded.outcome,
  result = excluded.result, error = excluded.error, attempts = excluded.attempts, failures = excluded.failures, due_at_ms = excluded.due_at_ms,
  input_hash = excluded.input_hash, settled_at_ms = excluded.settled_at_ms, finished_at_ms = excluded.finished_at_ms
  where (current.stage, current.attempts) < (excluded.stage, excluded.attempts)`)

/**
 * Updates a saga's row only while a runner holds the saga. For example, once a batch has parked a saga, a
 * duplicate of that batch cannot change the row.
 */
function upsertChanges(store: Store, changes: readonly SagaWrites[], join: Sql): Sql {
  const rows = guarded(store, CHANGE, changes, (written) => [changeValues(written)])
  return sql`insert into ${store.table('saga')} as current (${sql.names(CHANGE)})
    select ${columnsOf(CHANGE)} from ${rows}${join} where 1 = 1 on conflict (id) do update set state = excluded.state,
    held_epoch = excluded.held_epoch, due_at_ms = excluded.due_at_ms, ended_at_ms = excluded.ended_at_ms,
    output = excluded.output, reason = excluded.reason, crashes = 0
    where current.incarnation = excluded.incarnation and current.held_epoch is not null`
}

function guarded(
  store: Store,
  list: readonly InsertColumn[],
  batch: readonly SagaWrites[],
  valuesOf: (written: SagaWrites) => readonly SqlValue[][],
): Sql {
  const rows = batch.flatMap((written) =>
    valuesOf(written).map((values) => [written.guard.partition, written.guard.epoch, ...values]),
  )
  return rowsOf(store.dialect, 'g', [...GUARD, ...list], rows)
}

/** Raw SQL is safe here, because the column names are constants in this file. */
const columnsOf = (list: readonly InsertColumn[]): Sql =>
  sql.raw(list.map(({ name }) => `g."${name}"`).join(', '))

/**
 * Builds a table expression from `rows`. A single row uses plain parameters instead of arrays, so that
 * PostgreSQL reuses its cached plan. With arrays, it would assume ten rows and plan each commit again.
 */
function rowsOf(
  dialect: Dialect,
  alias: 'g' | 'p',
  list: readonly InsertColumn[],
  rows: readonly SqlValue[][],
): Sql {
  const [only] = rows
  if (rows.length > 1 || only === undefined || !dialect.writableCte) return dialect.rowsAs(alias, list, rows)
  const parts: SqlPart[] = [{ kind: 'text', text: '(select ' }]
  list.forEach(({ name, type }, i) => {
    const end = i < list.length - 1 ? ', ' : `) as ${alias}`
    parts.push(
      { kind: 'value', value: only[i] ?? null },
      { kind: 'text', text: `::${type} as "${name}"${end}` },
    )
  })
  return new Sql(parts)
}

/**
 * A result row of the batch statement. A row with an `epoch` describes a lease. Any other row describes a
 * saga, and its `name` is `started` or `ahead` (see `BatchResult`).
 */
interface HeldRow {
  readonly incarnation?: unknown
  readonly name: string
  readonly epoch: string | number | bigint | null
}

function toResult(rows: readonly HeldRow[]): BatchResult {
  const held = new Set<string>()
  const [started, ahead] = [new Set<number>(), new Set<number>()]
  for (const { name, epoch, incarnation } of rows) {
    if (epoch === null) (name === 'started' ? started : ahead).add(Number(incarnation))
    else held.add(`${name}@${epoch}`)
  }
  return { holds: ({ partition, epoch }) => held.has(`${partition}@${epoch}`), started, ahead }
}

export async function commitBatch(store: Store, batch: readonly SagaWrites[]): Promise<BatchResult> {
  if (store.dialect.writableCte)
    return toResult(await store.autocommit<HeldRow>(batchStatement(store, batch), { urgent: true }))
  return store.transaction((tx) => writeBatch(tx, batch), { urgent: true })
}

export async function writeBatch(tx: Transaction, batch: readonly SagaWrites[]): Promise<BatchResult> {
  const { store } = tx
  if (store.dialect.writableCte) return toResult(await tx.query<HeldRow>(batchStatement(store, batch)))
  const { holds } = toResult(await tx.query<HeldRow>(selectHeld(store, batch)))
  const ahead = await readIncarnations(tx, selectAhead(store, batch))
  const valid = batch.filter(({ guard, incarnation }) => holds(guard) && !ahead.has(incarnation))
  const starts = valid.filter(({ start }) => start !== undefined)
  const started = await readIncarnations(
    tx,
    starts.length > 0 ? insertStarts(store, starts, NOTHING) : undefined,
  )
  const existing = valid.filter(({ start }) => start === undefined || started.has(start.incarnation))
  if (existing.some(({ calls }) => calls.length > 0))
    await tx.execute(upsertCalls(store, existing, sql.raw(' where 1 = 1')))
  const changes = existing.filter(({ change }) => change !== undefined)
  if (changes.length > 0) await tx.execute(upsertChanges(store, changes, NOTHING))
  return { holds, started, ahead }
}

// --- one call ----------------------------------------------------------------------------------------------

/**
 * Writes the row of one call. Returns `conflict` if another transaction has already advanced the row to this
 * stage. Returns `stale` if the partition has a different owner or epoch, or if the store has lost an earlier
 * write of the saga.
 */
export async function writeCall(
  tx: Transaction,
  author: Pick<SagaWrites, 'guard' | 'id' | 'incarnation' | 'premises'>,
  row: CallRow,
): Promise<'written' | 'conflict' | 'stale'> {
  const { store } = tx
  const { dialect } = store
  const { guard, incarnation } = author
  const rows = rowsOf(dialect, 'g', CALL, [callValues(incarnation, row)])
  const insert = (join: Sql): Sql =>
    sql`insert into ${store.table('saga_call')} as current (${sql.names(CALL)})
      select ${columnsOf(CALL)} from ${rows}${join} where 1 = 1 ${FORWARD} returning position`
  const ahead = selectAhead(store, [author])
  const isCurrent = ahead === undefined ? NOTHING : sql` and not exists (${ahead})`
  const held = sql`${selectHeld(store, [{ guard }])} and epoch = ${guard.epoch}${isCurrent}`
  if (!dialect.writableCte) {
    if ((await tx.query(held)).length === 0) return 'stale'
    return (await tx.query(insert(NOTHING))).length > 0 ? 'written' : 'conflict'
  }
  const [found] = await tx.query<{ held: unknown; written: unknown }>(
    sql`with held as (${held}${dialect.forKeyShare}), written as (${insert(sql.raw(' cross join held'))})
      select (select count(*) from held) as held, (select count(*) from written) as written`,
  )
  if (Number(found?.held) === 0) return 'stale'
  return Number(found?.written) > 0 ? 'written' : 'conflict'
}

/** Records that the unfinished calls of these sagas may have taken effect. */
export function markUnknown(tx: Transaction, incarnations: readonly number[]): Promise<number> {
  const { table, dialect } = tx.store
  return tx.execute(
    sql`update ${table('saga_call')} set outcome = 'failed' where stage = ${STAGE.begun}
      and ${dialect.isOneOf(sql.ident('incarnation'), 'bigint', incarnations)}`,
  )
}

/** Copies calls to another saga. */
export async function insertCalls(
  tx: Transaction,
  incarnation: number,
  rows: readonly CallRow[],
): Promise<void> {
  if (rows.length === 0) return
  const values = rows.map((row) => callValues(incarnation, row))
  await tx.execute(tx.store.dialect.insertRows(tx.store.table('saga_call'), CALL, values))
}

interface StoredCall {
  readonly incarnation: unknown
  readonly position: string
  readonly begin_order: unknown
  readonly stage: unknown
  readonly kind: CallRow['kind']
  readonly step: string
  readonly input_hash: string | null
  readonly ids_drawn: unknown
  readonly outcome: CallRow['outcome']
  readonly result: string | null
  readonly error: string | null
  readonly attempts: unknown
  readonly failures: unknown
  readonly due_at_ms: unknown
  readonly began_at_ms: unknown
  readonly settled_at_ms: unknown
  readonly finished_at_ms: unknown
  readonly caller: string | null
}

const numberOrNull = (value: unknown): number | null => (value === null ? null : Number(value))

/** Returns the calls of each saga, oldest first. The map's key is the saga's `incarnation`. */
export async function readCalls(
  tx: Pick<TransactionBase, 'store' | 'query'>,
  incarnations: readonly number[],
  position?: string,
): Promise<Map<number, CallRow[]>> {
  const { store } = tx
  const found = new Map<number, CallRow[]>(incarnations.map((incarnation) => [incarnation, []]))
  if (incarnations.length === 0) return found
  const rows = await tx.query<StoredCall>(
    sql`select ${sql.names(CALL)} from ${store.table('saga_call')}
      where ${store.dialect.isOneOf(sql.ident('incarnation'), 'bigint', incarnations)}
      ${position === undefined ? NOTHING : sql`and position = ${position}`} order by incarnation, begin_order`,
  )
  for (const row of rows)
    found.get(Number(row.incarnation))?.push({
      position: row.position,
      beginOrder: Number(row.begin_order),
      stage: Number(row.stage) as CallRow['stage'],
      kind: row.kind,
      step: row.step,
      inputHash: row.input_hash,
      idsDrawn: Number(row.ids_drawn),
      outcome: row.outcome,
      result: row.result,
      error: row.error,
      attempts: Number(row.attempts),
      failures: Number(row.failures),
      dueAtMs: numberOrNull(row.due_at_ms),
      beganAtMs: Number(row.began_at_ms),
      settledAtMs: numberOrNull(row.settled_at_ms),
      finishedAtMs: numberOrNull(row.finished_at_ms),
      caller: row.caller,
    })
  return found
}
