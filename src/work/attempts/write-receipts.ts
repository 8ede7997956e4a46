/**
 * A failover can lose a write that an attempt has made through `hf`, while the attempt lives on. Each such transaction
 * therefore commits a *receipt*: a journal row that becomes a precondition of the run (see journal/preconditions.ts). If it is
 * lost, the attempt's success is not recorded, and the attempt runs again. The transaction also fails if the store has
 * already lost the item or an earlier precondition.
 *
 * SQLite has no failover, and on Citus a receipt would turn each commit into a two-phase commit.
 */
import { randomUUID } from 'node:crypto'
import { isHoldfastError } from '../../core/errors/errors.ts'
import type { Statement } from '../../store/engine/engine.ts'
import { engineOf } from '../../store/orm/engine-of.ts'
import { switchToRole } from '../../store/sql/own-role.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, TransactionOptions } from '../../store/store.ts'
import type { Guard } from '../../store/transaction/guard.ts'
import type { OwnScope } from '../../store/transaction/own-scope.ts'
import { toStatement } from '../../store/transaction/to-statement.ts'
import { type JournalWriter, staleEpochError } from '../journal/journal.ts'
import {
  hasPrecondition,
  hasServerRun,
  PRECONDITION,
  type Precondition,
  preconditionValues,
} from '../journal/preconditions.ts'
import { type CallRow, markerRow, RECEIPT_PATH } from '../rows/rows.ts'

const LOST_SQL_STATE = 'HF002'

/** The members of `WorkRun` that this file needs. */
export interface ReceivingRun {
  readonly writer: JournalWriter
  readonly job: { noteTransaction(row: CallRow, committedAtMs: number): void }
  readonly env: { readonly store: Store; nowMs(): number }
  lose(reason: unknown): void
}

/** Returns the guard for a transaction that the code of an attempt opens, unless it needs no receipt. */
export function receiptGuard(
  run: ReceivingRun,
  store: Store,
  mode: TransactionOptions,
): Guard<OwnScope> | undefined {
  // A supervised transaction has a journal row or a barrier of its own.
  if (store !== run.env.store || mode.isSupervised || !hasServerRun(store)) return undefined
  // The application's `transaction` option may join an open transaction, which can still roll back afterwards.
  if (mode.application && engineOf(store).library?.opener === 'option') return undefined
  // Later preconditions might not be visible in the transaction.
  const { preconditions } = run.writer
  const receipt = {
    ...markerRow('job-transaction', null, 0, Math.floor(run.env.nowMs())),
    position: RECEIPT_PATH + randomUUID(),
  }
  let isWritten = false
  const write: Statement = {
    ...toStatement(store, receiptStatement(run, preconditions, receipt), undefined),
    onResult({ rows }) {
      isWritten = rows.length > 0
    },
  }
  return {
    check: async () => [toStatement(store, switchToRole(store.schemaCheck.role), undefined), write],
    explain(error) {
      if (!isHoldfastError(error, 'STATEMENT_FAILED') || error.details.sqlState !== LOST_SQL_STATE)
        return error
      const stale = staleEpochError(run.writer.author)
      run.lose(stale)
      return stale
    },
    committed() {
      if (!isWritten) return
      run.writer.wrote(receipt, preconditions)
      run.job.noteTransaction(receipt, run.env.nowMs())
    },
  }
}

/** Returns a row if the receipt was written, which it is not in a read-only transaction. */
function receiptStatement(
  { env: { store }, writer }: ReceivingRun,
  preconditions: readonly Precondition[],
  row: CallRow,
): Sql {
  const { id, incarnation } = writer.author
  const isIntact = sql`exists (
    select
    from ${store.table('work')} as s
    where s.id = ${id}
      and s.incarnation = cast(${incarnation} as bigint)
      and not exists (
        select
        from ${store.dialect.rowsAs('p', PRECONDITION, preconditions.map(preconditionValues))}
        where ${hasPrecondition(store)} is not true
      )
  )`
  return sql`/*NO LOAD BALANCE*/
    select 1 as written
    where ${store.table('work_receipt')}(
      ${isIntact}, cast(${incarnation} as bigint), ${row.position}, ${row.kind}, cast(${row.stage} as integer),
      cast(${row.beganAtMs} as bigint), cast(${row.settledAtMs} as bigint)
    )`
}
