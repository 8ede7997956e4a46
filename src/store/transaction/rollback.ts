/** Ends an attempt whose callback has failed or timed out, and chooses the error that the caller gets. */
import { isHoldfastError, isRetriable } from '../../core/errors/errors.ts'
import type { Deadline } from '../engine/deadline.ts'
import type { Session } from '../engine/engine.ts'
import { isTooSlow, refusesWrites } from '../engine/server-refusal.ts'
import { awaitReply, isLateReply } from './await-reply.ts'
import { forbidWritesUntil, unwrapRefusal } from './outside/outside-write.ts'
import type { OwnScope } from './own-scope.ts'
import { asUnanswered } from './unanswered.ts'

/** The timeout for ROLLBACK. After this time, the connection is discarded. */
export const ROLLBACK_TIMEOUT_MS = 2_000

interface Failure {
  readonly thrown: unknown
  /** The callback, which is still running if the deadline has fired. */
  readonly running: Promise<unknown>
  readonly deadline: Deadline
}

/** Rolls back, releases the session, and returns the error to throw. */
export async function rollBackAfter(
  session: Session,
  scope: OwnScope,
  { thrown, running, deadline }: Failure,
): Promise<unknown> {
  // Libraries wrap the driver's errors. Use the original error, so that a retriable failure is recognized.
  const { libraryError } = session
  const isStoreFailure = isRetriable(libraryError) || isHoldfastError(libraryError, 'STORE_UNAVAILABLE')
  const error = isStoreFailure && !deadline.fired ? libraryError : unwrapRefusal(thrown)
  if (deadline.fired) forbidWritesUntil([scope], running).catch(() => {})
  scope.end()
  const isSilent =
    (await rollBackAndRelease(session, scope, error)) === 'silent' && thrown === deadline.reason
  return session.endedByCallback ?? (isSilent ? asUnanswered(error, scope.store, 'rollback') : error)
}

/**
 * Rolls back and releases the session. Returns `silent` if the server has neither confirmed the rollback nor
 * reported that it has ended the transaction.
 */
async function rollBackAndRelease(
  session: Session,
  scope: OwnScope,
  first: unknown,
): Promise<'ended' | 'silent'> {
  const lost = isHoldfastError(first) && first.code === 'STORE_UNAVAILABLE' && !refusesWrites(first)
  try {
    if (!lost) await rollBack(session, scope)
    session.release(lost)
    return 'ended'
  } catch (second) {
    session.release(true)
    if (isHoldfastError(first)) first.suppressed = second
    return scope.store.dialect.singleWriter || isTooSlow(second) ? 'ended' : 'silent'
  }
}

/**
 * Cancels the running statement, if any, so that ROLLBACK does not wait for it. The cancel request is
 * repeated, because the server ignores a request that arrives too early.
 */
async function rollBack(session: Session, scope: OwnScope): Promise<void> {
  if (!scope.busy) return awaitReply(ROLLBACK_TIMEOUT_MS, session.rollback())
  await session.cancel()
  const rolledBack = session.rollback()
  for (let waitMs = 50; ; waitMs *= 2) {
    try {
      return await awaitReply(waitMs, rolledBack)
    } catch (error) {
      if (!isLateReply(error) || waitMs > ROLLBACK_TIMEOUT_MS / 4) throw error
      await session.cancel()
    }
  }
}
