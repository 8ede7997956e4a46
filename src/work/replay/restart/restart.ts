/**
 * The writes of an operator's retry. The item keeps its row, and with it its id, its parent and its signals.
 * It gets a new `retry_id`, so that new calls get new idempotency keys. Each call that is kept stores the
 * former identity in `caller`, so that its key stays the same.
 */
import { wakeAfter } from '../../../store/orm/call-in.ts'
import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Transaction } from '../../../store/store.ts'
import { IS_REPLAYED, insertCalls } from '../../rows/call-statements.ts'
import { withdrawFailedChildren } from '../../rows/failed-children.ts'
import { SET_BEHIND } from '../../rows/ordered.ts'
import { callerOf, childOf, type NewItem, newIncarnation, STAGE } from '../../rows/rows.ts'
import { CANCEL, endOfChild, IS_APPLICATION_SIGNAL } from '../../rows/signals.ts'
import { setWoken, wakeRunner } from '../../rows/wake-runners.ts'
import type { RetryPlan } from './retry-plan.ts'

/**
 * Replaces the journal of an item with the rows that the plan keeps. Does the same for the children that
 * continue with it. The caller has locked the item's row.
 */
export async function restart(tx: Transaction, plan: RetryPlan, { isChild = false } = {}): Promise<void> {
  const { table, dialect } = tx.store
  const { item, kept, children } = plan
  const isOwn = sql`incarnation = ${item.incarnation}`
  await tx.execute(sql`delete from ${table('work_call')} where ${isOwn} and ${IS_REPLAYED}`)
  await insertCalls(
    tx,
    item.incarnation,
    kept.map((row) => ({ ...row, caller: row.caller ?? callerOf(item) })),
  )
  // Reset the start time of unfinished calls, so that a message that is waiting for its reply gets its full
  // timeout again.
  await tx.execute(sql`
    update ${table('work_call')}
    set began_at_ms = ${dialect.nowMs}
    where ${isOwn}
      and stage = ${STAGE.begun}`)
  // Delete the cancellation if it has already ended the item, or if the parent has sent it. Any other
  // cancellation must still take effect after the retry.
  const obsolete = [
    ...endsOfRepeatedChildren(plan),
    ...(isChild || item.state === 'cancelled' ? [CANCEL] : []),
  ]
  await tx.execute(sql`
    delete from ${table('work_signal')}
    where ${isOwn}
      and ${dialect.isOneOf(sql`name`, 'text', obsolete)}`)
  await tx.execute(sql`
    update ${table('work')}
    set retry_id = ${newIncarnation()},
      epoch = epoch + 1,
      phase = 'forward',
      ${setWoken(tx.store)},
      output = null,
      progress = null,
      progress_order = null,
      reason = null,
      cause = null,
      waits_for = null,
      waits = null,
      deadline_at_ms = null,
      cancel = 0,
      crashes = 0,
      interruptions = 0,
      mismatched_at_ms = null,
      mismatched_by = null${item.hasEnded ? BEGIN_AGAIN : sql``}
    where id = ${item.id}`)
  if (item.state === 'completed' && item.children.size > 0) await withdrawFailedChildren(tx, item.id)
  // An ordered job keeps its number, so it is the next of its key. It keeps the turn if it still has it.
  if (item.isOrdered)
    await tx.execute(sql`
      update ${table('work')}
      set ${SET_BEHIND}
      where id = ${item.id}
        and ${item.hasEnded && !item.isHeld ? sql`true` : sql`is_behind = 1`}`)
  wakeAfter(tx, () => wakeRunner(tx.store, item.name))
  await Promise.all(children.map((child) => restart(tx, child, { isChild: true })))
}

/**
 * Additional SET clauses for retrying an item that has already finished. With `begun = 0`, its next claim
 * counts towards its rate again. It gives up its debounce key or unique key, because a newer item may have
 * that key by now.
 */
const BEGIN_AGAIN: Sql = sql.raw(', ended_at_ms = null, kept_ms = 0, begun = 0, dedup = null')

/**
 * Returns the names of the "child has finished" events that are obsolete because the child will run again.
 */
function endsOfRepeatedChildren({ item, kept, children }: RetryPlan): string[] {
  const keptSteps = new Set(kept.map(({ step }) => step))
  const dropped = item.calls.filter(({ kind, step }) => kind === 'child' && !keptSteps.has(step))
  return [...dropped.map(({ step }) => childOf(item, step)), ...children.map((child) => child.item)].map(
    ({ incarnation }) => endOfChild(incarnation),
  )
}

/**
 * Deletes the former child of a call that an operator's retry has dropped, because the parent now starts a
 * child with the same id again. The application's signals to the child stay. Returns the former child's last
 * epoch, or 0 if there is no such child.
 */
export async function removeFormerChild(
  tx: Transaction,
  { id, incarnation, retryId }: NewItem,
): Promise<bigint> {
  if (retryId === null) return 0n
  const { table } = tx.store
  // After a lost reply, this write can run twice. The row then has this `retryId` and belongs to the new
  // child, so it must stay.
  const [former] = await tx.query<{ epoch: string | number | bigint }>(sql`
    delete from ${table('work')}
    where id = ${id}
      and incarnation = ${incarnation}
      and coalesce(retry_id, 0) <> ${retryId}
    returning epoch`)
  if (former === undefined) return 0n
  await Promise.all([
    tx.execute(sql`delete from ${table('work_call')} where incarnation = ${incarnation}`),
    tx.execute(sql`
      delete from ${table('work_signal')}
      where incarnation = ${incarnation}
        and not (${IS_APPLICATION_SIGNAL})`),
  ])
  return BigInt(former.epoch)
}
