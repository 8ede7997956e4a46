/** The statements that read and write the rows of calls. */
import { lacksHandler, parseError } from '../../core/error-record.ts'
import { type Sql, type SqlValue, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction, TransactionBase } from '../../store/store.ts'
import { columns, columnsOf } from './columns.ts'
import { REFUSED_START_PREFIX } from './refused-start.ts'
import { type CallRow, JOB_CALL, STAGE } from './rows.ts'

export const CALL = columns(
  'incarnation position begin_order delivery_order stage kind step input_hash ids_drawn outcome result ' +
    'error failure attempts failures due_at_ms began_at_ms settled_at_ms finished_at_ms caller made_after ' +
    'failed_attempts lacks_handler',
)

export function callValues(incarnation: number, row: CallRow): SqlValue[] {
  const failure = row.attempts > 0 ? (row.failure ?? null) : null
  return [
    incarnation,
    row.position,
    row.beginOrder,
    row.deliveryOrder,
    row.stage,
    row.kind,
    row.step,
    row.inputHash,
    row.idsDrawn,
    row.outcome,
    row.result,
    row.error,
    failure,
    row.attempts,
    row.failures,
    row.dueAtMs,
    row.beganAtMs,
    row.settledAtMs,
    row.finishedAtMs,
    row.caller,
    row.madeAfter,
    row.failedAttempts ?? null,
    Number(failure !== null && lacksHandler(parseError(failure))),
  ]
}

/**
 * Returns an INSERT of call rows. `from` is the SQL after FROM, which must define the alias `g` with the
 * columns in `CALL`, and end with a WHERE clause.
 */
export function insertCallsFrom({ table }: Store, from: Sql): Sql {
  return sql`insert into ${table('work_call')} as current (${CALL_NAMES}) select ${CALL_COLUMNS} from ${from}`
}

/**
 * Like `insertCallsFrom`, but updates the rows that exist. It ignores late or repeated writes: an update must
 * advance the call's stage, its attempt count or its `delivery_order`.
 */
export function upsertCallsFrom(store: Store, from: Sql): Sql {
  return sql`
    ${insertCallsFrom(store, from)}
    on conflict (incarnation, position) do update
    set stage = excluded.stage,
      outcome = excluded.outcome,
      result = excluded.result,
      error = excluded.error,
      attempts = excluded.attempts,
      failures = excluded.failures,
      due_at_ms = excluded.due_at_ms,
      failure = excluded.failure,
      input_hash = excluded.input_hash,
      settled_at_ms = excluded.settled_at_ms,
      finished_at_ms = excluded.finished_at_ms,
      begin_order = excluded.begin_order,
      made_after = excluded.made_after,
      caller = excluded.caller,
      lacks_handler = excluded.lacks_handler,
      failed_attempts = coalesce(excluded.failed_attempts, current.failed_attempts),
      delivery_order = ${store.dialect.greatest}(current.delivery_order, excluded.delivery_order)
    where (current.stage, current.attempts, current.delivery_order) < (
      excluded.stage, excluded.attempts, excluded.delivery_order
    )`
}

const CALL_NAMES = columnsOf(CALL, '')
const CALL_COLUMNS = columnsOf(CALL)

type Identified = Readonly<{ id: string; incarnation: unknown }>

/** Records that the unfinished calls of these items may have taken effect. */
export async function markUnknown(tx: Transaction, items: readonly Identified[]): Promise<void> {
  const { table, dialect } = tx.store
  const incarnations = items.map(({ incarnation }) => Number(incarnation))
  await tx.execute(sql`
    update ${table('work_call')}
    set outcome = 'failed'
    where stage = ${STAGE.begun}
      and ${dialect.isOneOf(sql.ident('incarnation'), 'bigint', incarnations)}`)
  await recordJobAttempts(tx, items)
}

/**
 * Adds a call row with an unknown outcome for each of these jobs that has none. A job's first attempt writes
 * no such row, because the claim itself implies that attempt. So call this whenever you take a job away from
 * its holder, or that attempt would be forgotten.
 */
export async function recordJobAttempts(tx: Transaction, items: readonly Identified[]): Promise<void> {
  const { table, dialect } = tx.store
  const { position, kind, step } = JOB_CALL
  const ids = items.map(({ id }) => id)
  // A job whose start request from SQL or Python was rejected gets no row, because its code does not run.
  const prefixLength = sql.raw(String(REFUSED_START_PREFIX.length))
  const isRefused = sql`substr(coalesce(input, ''), 1, ${prefixLength}) = ${REFUSED_START_PREFIX}`
  const anyCall = sql`
    select 1
    from ${table('work_call')}
    where incarnation = s.incarnation
      and ${IS_REPLAYED}
    limit 1`
  await tx.execute(sql`
    insert into ${table('work_call')} (
      incarnation, position, begin_order, stage, kind, step, ids_drawn, outcome, attempts, failures,
      began_at_ms
    )
    select
      incarnation, ${position}, 1, ${sql.raw(String(STAGE.begun))}, ${kind}, ${step}, 0, 'failed', 0, 0,
      coalesce(claimed_at_ms, started_at_ms)
    from ${table('work')} as s
    where ${dialect.isOneOf(sql`id`, 'text', ids)}
      and kind = 'job'
      and not ${isRefused}
      and (${anyCall}) is null`)
}

/** Records the decision to compensate an item that no runner has in memory. */
export async function insertDecision(tx: Transaction, incarnation: number, cause: string): Promise<void> {
  const { table, dialect } = tx.store
  const nextOrder = sql`
    select coalesce(max(begin_order), 0) + 1
    from ${table('work_call')}
    where incarnation = ${incarnation}`
  await tx.execute(sql`
    insert into ${table('work_call')} (
      incarnation, position, begin_order, stage, kind, step, ids_drawn, outcome, result, attempts, failures,
      began_at_ms, settled_at_ms
    )
    values (
      ${incarnation}, '#compensate', (${nextOrder}), ${STAGE.settled}, 'compensate', '', 0, 'done', ${cause},
      0, 0, ${dialect.nowMs}, ${dialect.nowMs}
    )`)
}

/** Inserts these rows into the journal of the item `incarnation`. */
export async function insertCalls(
  tx: Transaction,
  incarnation: number,
  rows: readonly CallRow[],
): Promise<void> {
  if (rows.length === 0) return
  const values = rows.map((row) => callValues(incarnation, row))
  await tx.execute(tx.store.dialect.insertRows(tx.store.table('work_call'), CALL, values))
}

interface StoredCall {
  readonly incarnation: unknown
  readonly position: string
  readonly begin_order: unknown
  readonly delivery_order: unknown
  readonly made_after: unknown
  readonly stage: unknown
  readonly kind: CallRow['kind']
  readonly step: string
  readonly input_hash: string | null
  readonly ids_drawn: unknown
  readonly outcome: CallRow['outcome']
  readonly result: string | null
  readonly error: string | null
  readonly failure: string | null
  readonly failed_attempts: string | null
  readonly attempts: unknown
  readonly failures: unknown
  readonly due_at_ms: unknown
  readonly began_at_ms: unknown
  readonly settled_at_ms: unknown
  readonly finished_at_ms: unknown
  readonly caller: string | null
}

const numberOrNull = (value: unknown): number | null => (value === null ? null : Number(value))

/**
 * Matches the rows that a replay loads. It excludes the named transactions of jobs: each of those is read
 * only when the job calls it, and an operator's retry does not delete it.
 */
export const IS_REPLAYED = sql.raw("kind <> 'job-transaction'")

export interface CallReader extends Pick<TransactionBase, 'store' | 'query'> {
  /**
   * Reads each large result as JSON `null`, for a reader that only decides what an action would do. Such calls must
   * never be replayed or written back.
   */
  readonly omitsResults?: true
}

/** Holdfast's own results are kept, because decisions depend on them: the branch that has decided a group, or a cause. */
const SMALL_RESULT = sql`
  case when octet_length(result) > 200 and kind not in ('all', 'race', 'compensate', 'seeds') then 'null' else result end as result`

/** Returns the calls of each item, oldest first. The map's key is the item's `incarnation`. */
export async function readCalls(
  tx: CallReader,
  incarnations: readonly number[],
  position?: string,
): Promise<Map<number, CallRow[]>> {
  const { store } = tx
  const found = new Map<number, CallRow[]>(incarnations.map((incarnation) => [incarnation, []]))
  if (incarnations.length === 0) return found
  const selected = tx.omitsResults
    ? sql`${sql.names(CALL.filter(({ name }) => name !== 'result'))}, ${SMALL_RESULT}`
    : sql.names(CALL)
  const rows = await tx.query<StoredCall>(sql`
    select ${selected}
    from ${store.table('work_call')}
    where ${store.dialect.isOneOf(sql.ident('incarnation'), 'bigint', incarnations)}
      and ${position === undefined ? IS_REPLAYED : sql`position = ${position}`}
    order by incarnation, begin_order`)
  for (const row of rows)
    found.get(Number(row.incarnation))?.push({
      position: row.position,
      beginOrder: Number(row.begin_order),
      deliveryOrder: Number(row.delivery_order),
      madeAfter: Number(row.made_after),
      stage: Number(row.stage) as CallRow['stage'],
      kind: row.kind,
      step: row.step,
      inputHash: row.input_hash,
      idsDrawn: Number(row.ids_drawn),
      outcome: row.outcome,
      result: row.result,
      error: row.error,
      ...(row.failure !== null && { failure: row.failure }),
      ...(row.failed_attempts !== null && { failedAttempts: row.failed_attempts }),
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
