/**
 * The row that records a named transaction of a job. It commits together with that transaction.
 *
 * The statement is that of `writeCall` without what a job does not need, because most real jobs send it: the row never changes, and
 * the lease is read without a lock. Locks of concurrent jobs on that one row would each create a multixact. The lock on the job's row
 * keeps a release and a claim waiting, so no other holder can begin before the commit. See the model claims.ts in the tests.
 */
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { shortenIdleLimit } from '../../store/transaction/idle-limit.ts'
import { columns, rowsOf } from '../rows/columns.ts'
import { leaseOf } from '../rows/holders.ts'
import { type CallRow, ON_FAILURE_PATH, STAGE } from '../rows/rows.ts'
import { REFUSED_CALL } from '../rows/tables.ts'
import { CallRefused, type Premise, type WorkWrites } from './journal-statements.ts'

type Author = Pick<WorkWrites, 'guard' | 'id' | 'incarnation' | 'premises'>

const PREMISE = columns('position stage attempts delivery_order')
const FIXED_VALUES = sql.raw(`${STAGE.settled}, 'job-transaction', 'done', 0, 0, 0`)

/** Writes the row, on PostgreSQL together with COMMIT. Pass the transaction's error to `refusalOf`. */
export async function writeJobTransaction(tx: Transaction, author: Author, row: CallRow): Promise<void> {
  const { store } = tx
  const held = selectJob(store, author, row)
  const insert = (from: Sql): Sql =>
    sql`insert into ${store.table('work_call')} (incarnation, position, step, begin_order, result, began_at_ms, settled_at_ms,
        stage, kind, outcome, ids_drawn, attempts, failures)
      select incarnation, ${row.position}, ${row.step}, ${row.beginOrder}, ${row.result}, ${row.beganAtMs}, ${row.settledAtMs}, ${FIXED_VALUES}
      from ${from} where true on conflict do nothing returning 1 as one`
  if (!store.dialect.writableCte) {
    if ((await tx.query(held)).length === 0) throw new CallRefused(REFUSED_CALL.stale)
    if ((await tx.query(insert(sql`(${held})`))).length === 0) throw new CallRefused(REFUSED_CALL.conflict)
    return
  }
  const write = sql`with held as (${held}), written as (${insert(sql`held`)})
    select ${store.table('work_assert')}((select count(*) from held), (select count(*) from written)) as is_written,
      ${shortenIdleLimit(store)}`
  tx.beforeCommit(async () => write, undefined)
}

/**
 * Selects the job if this transaction may commit. It can outlast its attempt, so the job may be parked. FOR SHARE orders it with the
 * begin of `onFailure` and with the job's end, which FOR KEY SHARE would let pass.
 */
function selectJob(store: Store, { id, incarnation, guard, premises }: Author, { position }: CallRow): Sql {
  const isOpen = position.startsWith(ON_FAILURE_PATH) ? sql`s.ended_at_ms is null` : sql`s.phase = 'forward'`
  return sql`select s.incarnation from ${store.table('work')} as s
    where s.id = ${id} and s.incarnation = ${incarnation} and s.epoch = ${guard.epoch} and s.holder = ${guard.owner} and ${isOpen}
      and (select l.epoch from ${leaseOf(store, guard.owner)}) = ${guard.leaseEpoch}${hasPremises(store, premises)}${store.dialect.forShare}`
}

/** Returns the further condition that the store has not lost the job's earlier writes. */
function hasPremises(store: Store, premises: readonly Premise[]): Sql {
  const rows = premises.flatMap((p) =>
    p === 'held' ? [] : [[p.position, p.stage, p.attempts, p.deliveryOrder]],
  )
  if (rows.length === 0) return sql``
  return sql` and not exists (select 1 from ${rowsOf(store.dialect, 'p', PREMISE, rows)}
    where (select (c.stage, c.attempts, c.delivery_order) >= (p.stage, p.attempts, p.delivery_order)
      from ${store.table('work_call')} as c where c.incarnation = s.incarnation and c.position = p.position) is not true)`
}
