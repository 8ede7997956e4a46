/**
 * A caller that holds a connection must not wait long for another, because such callers can hold all connections of
 * a pool or a pooler, and then wait for each other. See docs/design/connections.md.
 */
import { sharedByCopies } from '../engine/shared-by-copies.ts'
import { awaitReply, isLateReply } from './await-reply.ts'

export const BRIEF_WAIT_MS = 500

const withLateCheck = new WeakSet<object>()
/** For each DEADLOCK of `unlessPoolerIsFull`, what the retry must wait for. */
export const awaitedByVictim = sharedByCopies(
  'awaitedByVictim',
  () => new WeakMap<object, Promise<unknown>>(),
)

/** Waits briefly for something that needs another connection. Returns false if it is still running. */
export function waitBriefly(running: Promise<unknown>): Promise<boolean> {
  return awaitReply(BRIEF_WAIT_MS, running).then(
    () => true,
    (error) => !isLateReply(error) && Promise.reject(error),
  )
}

/** Starts a check of `subject`, and waits briefly for it. Does nothing while an earlier check is late. */
export async function checkBriefly(subject: object, check: () => Promise<unknown>): Promise<void> {
  if (withLateCheck.has(subject)) return
  const running = check()
  if (await waitBriefly(running)) return
  withLateCheck.add(subject)
  void Promise.allSettled([running]).then(() => withLateCheck.delete(subject))
}
