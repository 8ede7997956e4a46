/**
 * The writes of a retry. The saga keeps its row, and with it its id, its parent and its signals. It gets a new
 * `retry_id`, so that new calls get new idempotency keys. Kept calls remember the identity that made them.
 */
import { wakeAfter } from '../../../store/orm/call-in.ts'
import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Transaction } from '../../../store/store.ts'
import { IS_REPLAYED, insertCalls } from '../../rows/call-statements.ts'
import { callerOf, childOf, type NewSaga, newIncarnation, STAGE } from '../../rows/rows.ts'
import { CANCEL, endOfChild, IS_APPLICATION_SIGNAL } from '../../rows/signals.ts'
import { setWoken, wakeRunner } from '../../rows/wake-runners.ts'
import type { RetryPlan } from './retry-plan.ts'

/** Replaces the journals of a saga and of its continued children. The caller has locked the saga's row. */
export async function restart(tx: Transaction, plan: RetryPlan, { isChild = false } = {}): Promise<void> {
  const { table, dialect } = tx.store
  const { saga, kept, children } = plan
  const isOwn = sql`incarnation = ${saga.incarnation}`
  await tx.execute(sql`delete from ${table('saga_call')} where ${isOwn} and ${IS_REPLAYED}`)
  await insertCalls(
    tx,
    saga.incarnation,
    kept.map((row) => ({ ...row, caller: row.caller ?? callerOf(saga) })),
  )
  // The wait for a reply begins again.
  await tx.execute(
    sql`update ${table('saga_call')} set began_at_ms = ${dialect.nowMs} where ${isOwn} and stage = ${STAGE.begun}`,
  )
  // A cancellation that has not had its effect stays, unless the parent has sent it.
  const obsolete = [
    ...endsOfRepeatedChildren(plan),
    ...(isChild || saga.state === 'cancelled' ? [CANCEL] : []),
  ]
  await tx.execute(
    sql`delete from ${table('saga_signal')} where ${isOwn} and ${dialect.isOneOf(sql`name`, 'text', obsolete)}`,
  )
  await tx.execute(
    sql`update ${table('saga')} set retry_id = ${newIncarnation()}, epoch = epoch + 1, phase = 'forward', ${setWoken(tx.store)},
        output = null, reason = null, cause = null, waits_for = null, waits = null, deadline_at_ms = null, cancel = 0, crashes = 0, interruptions = 0,
        mismatched_at_ms = null, mismatched_by = null${saga.hasEnded ? BEGIN_AGAIN : sql``}
      where id = ${saga.id}`,
  )
  wakeAfter(tx, () => wakeRunner(tx.store, saga.name))
  for (const child of children) await restart(tx, child, { isChild: true })
}

/** An ended saga counts towards its rate again. A newer saga may have its debounce key or its unique key. */
const BEGIN_AGAIN: Sql = sql.raw(', ended_at_ms = null, kept_ms = 0, begun = 0, dedup = null')

/** Returns the names of the events that have announced the ends of the children that will run again. */
function endsOfRepeatedChildren({ saga, kept, children }: RetryPlan): string[] {
  const keptSteps = new Set(kept.map(({ step }) => step))
  const dropped = saga.calls.filter(({ kind, step }) => kind === 'child' && !keptSteps.has(step))
  return [...dropped.map(({ step }) => childOf(saga, step)), ...children.map((child) => child.saga)].map(
    ({ incarnation }) => endOfChild(incarnation),
  )
}

/**
 * Makes room for a child whose call a retry has dropped, and whose parent now makes that call again. The signals
 * that the child has got stay. Returns its last epoch, or 0 if there is no such child.
 */
export async function removeFormerChild(
  tx: Transaction,
  { id, incarnation, retryId }: NewSaga,
): Promise<bigint> {
  const { table } = tx.store
  // If the batch was resent, the row is already that of the new child.
  const [former] = await tx.query<{ epoch: string | number | bigint }>(
    sql`delete from ${table('saga')} where id = ${id} and incarnation = ${incarnation} and coalesce(retry_id, 0) <> ${retryId} returning epoch`,
  )
  if (former === undefined) return 0n
  await tx.execute(sql`delete from ${table('saga_call')} where incarnation = ${incarnation}`)
  await tx.execute(
    sql`delete from ${table('saga_signal')} where incarnation = ${incarnation} and not (${IS_APPLICATION_SIGNAL})`,
  )
  return BigInt(former.epoch)
}
