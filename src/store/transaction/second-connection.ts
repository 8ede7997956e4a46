/**
 * A caller that holds a connection must not wait long for another, because such callers can hold all connections of
 * a pool or a pooler, and then wait for each other. See docs/design/connections.md.
 */
import type { Engine } from '../engine/engine.ts'
import { sharedByCopies } from '../engine/shared-by-copies.ts'
import type { TransactionOptions } from '../store.ts'
import { awaitReply, isLateReply } from './await-reply.ts'
import { enclosingScopes, isBesideTransaction } from './enclosing-scope.ts'

export const BRIEF_WAIT_MS = 500

const withLateCheck = new WeakSet<object>()
/** For each DEADLOCK of `unlessPoolerIsFull`, what the retry must wait for. */
export const awaitedByVictim = sharedByCopies(
  'awaitedByVictim',
  () => new WeakMap<object, Promise<unknown>>(),
)

/** True if the `transaction` option may join a transaction of the caller. A worker's callback never has one. */
export function mayJoin(
  { library }: Engine,
  { application, isSupervised }: Pick<TransactionOptions, 'application' | 'isSupervised'>,
): boolean {
  return library?.opener === 'option' && application === true && !isSupervised
}

/**
 * Makes one of Holdfast's reads urgent if its caller has an open transaction, on any store, because stores can share a pool.
 * In `outside`, that holds for every transaction.
 */
export function urgentIfNested(
  options: TransactionOptions,
  isInOwnTransaction: () => boolean,
): TransactionOptions {
  const isNested =
    options.readOnly && !options.application && (enclosingScopes().length > 0 || isInOwnTransaction())
  return isNested || isBesideTransaction() ? { ...options, urgent: true } : options
}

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
