/** The statements that read and write the rows of calls. */
import { lacksHandler, parseError } from '../../core/error-record.ts'
import { type Sql, type SqlValue, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction, TransactionBase } from '../../store/store.ts'
import { columns, columnsOf } from './columns.ts'
import { IS_REFUSED_START } from './refused-start.ts'
import { BIGINT, INTEGER, OPTIONAL_TEXT, rowShape, type StoredRow, TEXT } from './row-shape.ts'
import { type CallRow, JOB_CALL, STAGE } from './rows.ts'

const CALL_ROW = rowShape<CallRow>({
  position: TEXT,
  beginOrder: INTEGER,
  deliveryOrder: INTEGER,
  madeAfter: INTEGER,
  stage: INTEGER,
  kind: TEXT,
  step: TEXT,
  inputHash: TEXT,
  idsDrawn: INTEGER,
  outcome: TEXT,
  result: TEXT,
  error: TEXT,
  failure: OPTIONAL_TEXT,
  failedAttempts: OPTIONAL_TEXT,
  attempts: INTEGER,
  failures: INTEGER,
  dueAtMs: BIGINT,
  beganAtMs: BIGINT,
  settledAtMs: BIGINT,
  finishedAtMs: BIGINT,
  caller: TEXT,
})

export const CALL = [...columns('incarnation lacks_handler'), ...CALL_ROW.columns]

export function callValues(incarnation: number, row: CallRow): SqlValue[] {
  const failure = row.attempts > 0 ? row.failure : undefined
  const hasNoHandler = failure !== undefined && lacksHandler(parseError(failure))
  return [incarnation, Number(hasNoHandler), ...CALL_ROW.values({ ...row, failure })]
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
      and not ${IS_REFUSED_START}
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
  const rows = await tx.query<StoredRow>(sql`
    select ${selected}
    from ${store.table('work_call')}
    where ${store.dialect.isOneOf(sql.ident('incarnation'), 'bigint', incarnations)}
      and ${position === undefined ? IS_REPLAYED : sql`position = ${position}`}
    order by incarnation, begin_order`)
  for (const row of rows) found.get(Number(row.incarnation))?.push(CALL_ROW.read(row))
  return found
}
