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
import { asText, ownRoleBlock } from '../../store/engine/own-role-block.ts'
import { engineOf } from '../../store/orm/engine-of.ts'
import { compileSql } from '../../store/sql/sql.ts'
import type { Store, TransactionOptions } from '../../store/store.ts'
import type { Guard } from '../../store/transaction/guard.ts'
import type { OwnScope } from '../../store/transaction/own-scope.ts'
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
  const wasWritable: Statement = {
    text: "select 1 as writable where current_setting('transaction_read_only') = 'off'",
    values: [],
    prepare: true,
    onResult({ rows }) {
      isWritten = rows.length > 0
    },
  }
  return {
    async prepare() {},
    async begin() {},
    check: async () => [insertReceipt(run, preconditions, receipt), wasWritable],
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

function insertReceipt(
  { env: { store }, writer }: ReceivingRun,
  preconditions: readonly Precondition[],
  row: CallRow,
): Statement {
  const { id, incarnation } = writer.author
  const tableOf = (name: string) => compileSql(store.table(name), store.dialect).text
  const rows = preconditions.map((precondition) => {
    const values = preconditionValues(precondition).map((value) =>
      typeof value === 'string' ? asText(value) : String(value),
    )
    return `(${PRECONDITION.map(({ type }, i) => `cast(${values[i]} as ${type})`).join(', ')})`
  })
  const body = `
    insert into ${tableOf('work_call')} (
      incarnation, position, step, begin_order, began_at_ms, settled_at_ms, stage, kind, outcome,
      ids_drawn, attempts, failures
    )
    select
      s.incarnation, ${asText(row.position)}, '', 0, ${row.beganAtMs}, ${row.settledAtMs}, ${row.stage},
      '${row.kind}', 'done', 0, 0, 0
    from ${tableOf('work')} as s
    where s.id = ${asText(id)}
      and s.incarnation = ${incarnation}
      and not exists (
        select
        from (values ${rows.join(', ')}) as p (${PRECONDITION.map(({ name }) => name).join(', ')})
        where ${compileSql(hasPrecondition(store), store.dialect).text} is not true
      );
    if not found then
      raise 'the store has lost earlier writes of this work' using errcode = '${LOST_SQL_STATE}';
    end if;`
  return ownRoleBlock(store.schemaCheck.role as string, '', body)
}
