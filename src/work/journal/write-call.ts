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
  const insert = (join: Sql): Sql =>
    sql`
      ${upsertCallsFrom(store, sql`${rows}${join} where 1 = 1`)} and current.stage < excluded.stage
      returning position`
  const ahead = selectAhead(
    store,
    [author],
    'plain',
    sql` and s.held_epoch is not null and s.ended_at_ms is null`,
  )
  const isCurrent = ahead === undefined ? sql`` : sql` and not exists (${ahead})`
  const held = sql`select name, epoch from ${leaseOf(store, guard.owner)} and epoch = ${guard.leaseEpoch}${isCurrent}`
  if (!dialect.writableCte) {
    if ((await tx.query(held)).length === 0) throw new CallRefused(REFUSED_CALL.stale)
    if ((await tx.query(insert(sql``))).length === 0) throw new CallRefused(REFUSED_CALL.conflict)
    return
  }
  // `held` has a row if this runner may still write, and `written` has one unless another attempt was first.
  // `work_assert` raises an error if either is empty, which stops the COMMIT.
  const written = insert(sql.raw(' cross join held'))
  const write = sql`
    with held as (${held}${dialect.forKeyShare}),
    written as (${written})
    select
      ${store.table('work_assert')}(
        (select count(*) from held),
        (select count(*) from written)
      ) as is_written,
      ${shortenIdleLimit(store)}`
  tx.beforeCommit(async () => write, undefined)
}
