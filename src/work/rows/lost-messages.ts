/**
 * Tells a saga that an operator has taken away the command or the reply for which it waits.
 *
 * The news is an event of the saga. A step that has no timeout then makes its saga stuck, because it would otherwise
 * wait forever. The reply may come after all, for example from a retried dead letter or from another consumer, and
 * then resumes the saga.
 */
import { hash } from 'node:crypto'
import { wakeAfter } from '../../store/orm/call-in.ts'
import { unindexed } from '../../store/sql/planner.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'
import { insertSignal } from './signals.ts'
import { setWoken, wakeRunner } from './wake-runners.ts'

/** The name of the error with which such a saga is stuck. */
export const MESSAGE_LOST = 'MessageLost'

/** Returns the name of the event for the step that waits for the signal `replyName`. */
export function lossOf(replyName: string): string {
  return `/lost/${hash('sha1', replyName, 'base64url')}`
}

export function lostMessageError(reason: string | null): Error {
  return Object.assign(new Error(JSON.parse(reason ?? '""')), { name: MESSAGE_LOST, stack: '' })
}

/** Replaces any earlier news about this step, and lets the saga become stuck with the new reason. */
export async function announceLoss(
  tx: Transaction,
  { id, incarnation }: { readonly id: string; readonly incarnation: number },
  replyName: string,
  reason: string,
): Promise<void> {
  const name = lossOf(replyName)
  await resumeIfLost(tx, id)
  await tx.execute(
    sql`delete from ${tx.store.table('work_signal')} where incarnation = ${incarnation} and name = ${name}`,
  )
  await insertSignal(tx, { workId: id, name, payload: JSON.stringify(reason) })
}

/** Resumes a saga if it is stuck on a lost message. It becomes stuck again if that message is still missing. */
export async function resumeIfLost(tx: Transaction, id: string): Promise<void> {
  const { store } = tx
  const resumed = await tx.query<{ name: string }>(sql`
    update ${store.table('work')}
    set phase = 'forward', reason = null, cause = null, ${setWoken(store)}
    where id = ${id}
      and ${unindexed(sql`phase = 'stuck'`)}
      and reason like ${`%"name":"${MESSAGE_LOST}"%`}
    returning name`)
  for (const { name } of resumed) wakeAfter(tx, () => wakeRunner(store, name))
}
