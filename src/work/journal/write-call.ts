/** Writes the row of one call inside the application's transaction, so that both commit together. */
import { isHoldfastError } from '../../core/errors/errors.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'
import { shortenIdleLimit } from '../../store/transaction/idle-limit.ts'
import { CALL, callValues, upsertCallsFrom } from '../rows/call-statements.ts'
import { rowsOf } from '../rows/columns.ts'
import { REFUSED_CALL } from '../rows/conditions.ts'
import { leaseOf } from '../rows/holders.ts'
import type { CallRow } from '../rows/rows.ts'
import { type CallAuthor, selectAhead } from './claim-guard.ts'

export class CallRefused extends Error {}

/**
 * Returns `conflict` if another transaction has already advanced the row of `writeCall` to this stage.
 * Returns `stale` if the item was claimed again, or if the store has lost an earlier write of
 * the item.
 * @throws any other error
 */
export function refusalOf(error: unknown): 'conflict' | 'stale' {
  const code =
    error instanceof CallRefused
      ? error.message
      : isHoldfastError(error, 'STATEMENT_FAILED') && error.details.sqlState
  if (code === REFUSED_CALL.stale) return 'stale'
  if (code === REFUSED_CALL.conflict) return 'conflict'
  throw error
}

/**
 * Writes the row of one call. On PostgreSQL, the statement is sent together with COMMIT. If the transaction
 * fails, pass its error to `refusalOf`.
 */
export async function writeCall(tx: Transaction, author: CallAuthor, row: CallRow): Promise<void> {
  const { store } = tx
  const { dialect } = store
  const { guard, incarnation } = author
  const rows = rowsOf(dialect, 'g', CALL, [callValues(incarnation, row)])
  // The stage must advance. Otherwise a duplicate attempt with a higher `deliveryOrder` would pass the
  // upsert's own check, and commit a second time.
  const insert = (source: Sql): Sql =>
    sql`${upsertCallsFrom(store, sql`${rows} cross join ${source} where 1 = 1`)} and current.stage < excluded.stage`
  const ahead = selectAhead(
    store,
    [author],
    'plain',
    sql` and s.held_epoch is not null and s.ended_at_ms is null`,
  )
  const isCurrent = ahead === undefined ? sql`` : sql` and not exists (${ahead})`
  const held = sql`select name, epoch from ${leaseOf(store, guard.owner)} and epoch = ${guard.leaseEpoch}${isCurrent}`
  await writeIfHeld(tx, sql`${held}${dialect.forKeyShare}`, insert)
}

/**
 * Inserts a call's row if `held` selects a row, and keeps the transaction from committing otherwise, or if the insert
 * writes nothing because another attempt was first. `insertFrom` must select from its argument, which has one row
 * or none.
 */
export async function writeIfHeld(
  tx: Transaction,
  held: Sql,
  insertFrom: (source: Sql) => Sql,
): Promise<void> {
  const { store } = tx
  if (!store.dialect.writableCte) {
    if ((await tx.query(held)).length === 0) throw new CallRefused(REFUSED_CALL.stale)
    if ((await tx.execute(insertFrom(sql`(select 1)`))) === 0) throw new CallRefused(REFUSED_CALL.conflict)
    return
  }
  // `work_assert` raises an error if either count is 0, which stops the COMMIT.
  const write = sql`
    with held as (${held}),
    written as (${insertFrom(sql`held`)} returning 1)
    select
      ${store.table('work_assert')}(
        (select count(*) from held),
        (select count(*) from written)
      ) as is_written,
      ${shortenIdleLimit(store)}`
  tx.beforeCommit(async () => write, undefined)
}
