/**
 * The row that records a named transaction of a job. It commits together with that transaction.
 *
 * Most jobs send this statement, so it is a cheaper form of `writeCall`. It only inserts, because the row
 * never changes. And it reads the runner's lease without a lock, because concurrent locks on that one row
 * would each make PostgreSQL create a multixact. The lock on the job's row is enough: it blocks any release
 * or claim of the job, so no other runner can take over before the commit. See the model claims.ts in the
 * tests.
 */
import { readOnPrimary } from '../../store/on-primary.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { columns, rowsOf } from '../rows/columns.ts'
import { leaseOf } from '../rows/holders.ts'
import { type CallRow, ON_FAILURE_PATH, STAGE } from '../rows/rows.ts'
import { type CallAuthor, IS_SAME_CLAIM, isNotCancelled } from './claim-guard.ts'
import { hasPrecondition, PRECONDITION, type Precondition, preconditionValues } from './preconditions.ts'
import { writeIfHeld } from './write-call.ts'

const CLAIM = columns('incarnation epoch holder claimed_at_ms')
const SEEN = columns('position settled_at_ms')
const FIXED_VALUES = sql.raw(`${STAGE.settled}, 'job-transaction', 'done', 0, 0, 0`)

/**
 * Writes the row. On PostgreSQL, the statement is sent together with COMMIT. If the transaction fails, pass
 * its error to `refusalOf`.
 */
export async function writeJobTransaction(tx: Transaction, author: CallAuthor, row: CallRow): Promise<void> {
  const { store } = tx
  const insert = (from: Sql): Sql =>
    sql`
      insert into ${store.table('work_call')} (
        incarnation, position, step, begin_order, result, began_at_ms, settled_at_ms, stage, kind, outcome,
        ids_drawn, attempts, failures
      )
      select
        ${author.incarnation}, ${row.position}, ${row.step}, ${row.beginOrder}, ${row.result}, ${row.beganAtMs},
        ${row.settledAtMs}, ${FIXED_VALUES}
      from ${from}
      where true
      on conflict do nothing`
  await writeIfHeld(tx, selectJob(store, author, row), insert)
}

/** True if the store still has these transactions of the job `incarnation`, and not merely repeats of them. */
export async function hasTransactions(
  store: Store,
  incarnation: number,
  transactions: readonly Pick<CallRow, 'position' | 'settledAtMs'>[],
): Promise<boolean> {
  const given = transactions.map(({ position, settledAtMs }) => [position, settledAtMs])
  const isStored = sql`(
    select c.settled_at_ms = g.settled_at_ms
    from ${store.table('work_call')} as c
    where c.incarnation = ${incarnation}
      and c.position = g.position
  )`
  const lost = await readOnPrimary(
    store,
    sql`select 1 as lost from ${store.dialect.rowsAs('g', SEEN, given)} where ${isStored} is not true`,
  )
  return lost.length === 0
}

/**
 * Selects the job's row if this transaction may still commit. The job need not be marked as held: a
 * transaction can outlast its attempt, and the job may be parked by then.
 *
 * A prefetched job can begin after its cancellation has committed, and before its runner has read it. So a cancelled
 * job commits nothing, except in its `onFailure`.
 *
 * FOR SHARE blocks the updates that begin `onFailure` or end the job. FOR KEY SHARE would not block them.
 */
function selectJob(store: Store, author: CallAuthor, { position }: CallRow): Sql {
  const { id, incarnation, guard, claimedAtMs, preconditions } = author
  const isOpen = position.startsWith(ON_FAILURE_PATH)
    ? sql`s.ended_at_ms is null`
    : sql`s.phase = 'forward' and (s.held_epoch is null or ${isNotCancelled(store)})`
  const leaseEpoch = sql`(select l.epoch from ${leaseOf(store, guard.owner)})`
  return sql`
    select 1 as one
    from ${store.table('work')} as s, ${rowsOf(store.dialect, 'g', CLAIM, [[incarnation, guard.epoch, guard.owner, claimedAtMs]])}
    where s.id = ${id}
      and ${IS_SAME_CLAIM.g}
      and ${isOpen}
      and ${leaseEpoch} = ${guard.leaseEpoch}
      ${hasPreconditions(store, preconditions)}
    ${store.dialect.forShare}`
}

/** Returns another condition for `selectJob`: the store has not lost any of the job's `preconditions`. */
function hasPreconditions(store: Store, preconditions: readonly Precondition[]): Sql {
  const rows = preconditions.filter((precondition) => precondition !== 'held').map(preconditionValues)
  if (rows.length === 0) return sql``
  return sql`
    and not exists (select 1 from ${rowsOf(store.dialect, 'p', PRECONDITION, rows)} where ${hasPrecondition(store)} is not true)`
}
