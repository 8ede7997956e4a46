/**
 * Commits a transaction and classifies the result. There are three outcomes:
 *
 * - applied: the database confirmed COMMIT. The connection is released, and the caller runs the hooks.
 * - not applied: the database reported a rollback, or COMMIT was never sent. The error is rethrown, and
 *   `run-transaction.ts` retries if the error is retriable.
 * - unknown: the reply to COMMIT was lost, or the deadline fired before it arrived. The connection is
 *   discarded, and the application receives COMMIT_UNKNOWN. The transaction is not retried, because it could
 *   be applied twice. Its `afterCommit` hooks do not run.
 *
 * After COMMIT_UNKNOWN, the application must check its own data, or repeat the call under `hf.once`.
 */

import { failpoint, hasFailpoints } from '../../core/diagnostics/failpoint.ts'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import type { Deadline } from '../engine/deadline.ts'
import type { Session, Statement, TransactionKind } from '../engine/engine.ts'
import { isFromServer } from '../engine/server-refusal.ts'
import { awaitReply } from './await-reply.ts'
import { ROLLBACK_TIMEOUT_MS } from './rollback.ts'

interface CommitOptions {
  /** The statements to send in the same round trip as COMMIT. */
  readonly writes: readonly Statement[]
  readonly kind: TransactionKind
  /**
   * If true, the failpoints around COMMIT are skipped, because a read-only transaction has no writes to lose.
   */
  readonly readOnly: boolean
  readonly deadline: Deadline
}

type KnownOutcome = 'applied' | 'not-applied'

/**
 * Commits the transaction. Releases the session even if the commit fails.
 * @throws COMMIT_UNKNOWN, or the error that prevented the commit
 */
export async function commitTransaction(
  session: Session,
  { writes, kind, readOnly, deadline }: CommitOptions,
): Promise<void> {
  let afterCancel: KnownOutcome | undefined
  try {
    if (kind !== 'statement' && !readOnly && hasFailpoints()) await failpoint('store.commit.before')
    const sent = writes.length > 0 ? session.commitWith?.(writes) : undefined
    try {
      if (sent !== undefined) await deadline.race(sent)
      else {
        const committing = session.commit()
        if (committing !== undefined) await deadline.race(committing)
      }
    } catch (error) {
      if (sent !== undefined && error === deadline.reason) afterCancel = await cancelWrites(session, sent)
      if (afterCancel !== 'applied') throw error
    }
    if (!readOnly && hasFailpoints()) await failpoint('store.commit.after')
  } catch (error) {
    const isRejected = isHoldfastError(error) && error.outcome === 'not-applied' && error !== deadline.reason
    const isDisconnected = isHoldfastError(error) && error.code === 'STORE_UNAVAILABLE'
    const isRolledBack = isRejected || afterCancel === 'not-applied'
    session.release(!isRolledBack || isDisconnected)
    if (isRolledBack) throw error
    throw commitUnknown(error, session)
  }
  session.release(false)
}

/**
 * Creates the COMMIT_UNKNOWN error. If the server replied with an error that leaves the outcome open, as
 * during a crash or a shutdown, or if a synchronous standby is involved, includes that reason.
 */
export function commitUnknown(
  cause: unknown,
  { isStandbyInDoubt }: Pick<Session, 'isStandbyInDoubt'>,
): HoldfastError {
  const hasReplied = isHoldfastError(cause, 'STORE_UNAVAILABLE') && isFromServer(cause.cause)
  const standby = isStandbyInDoubt ? { reason: 'the synchronous standby has not confirmed it' } : undefined
  return new HoldfastError('COMMIT_UNKNOWN', hasReplied ? { reason: cause.details.reason } : standby, {
    cause: asCommitTimeout(cause),
  })
}

/**
 * An ordinary timeout says that the transaction was rolled back, which nobody knows once COMMIT has been sent.
 * Replaces it with a timeout that reports the missing reply, and returns other errors unchanged.
 */
function asCommitTimeout(error: unknown): unknown {
  if (!isHoldfastError(error, 'TRANSACTION_TIMEOUT')) return error
  const { timeoutMs, unanswered } = error.details
  if (timeoutMs === undefined || unanswered !== undefined) return error
  const details = { ...error.details, unanswered: 'commit' } as const
  return new HoldfastError('TRANSACTION_TIMEOUT', details, { outcome: 'unknown' })
}

/**
 * Cancels the writes that were sent together with COMMIT, because one may be waiting for a lock. Returns the
 * outcome that the server then reports, or undefined if no reply arrives or the standby may lack the commit.
 */
async function cancelWrites(session: Session, sent: Promise<unknown>): Promise<KnownOutcome | undefined> {
  const outcome = sent.then(
    () => 'applied' as const,
    (error) => ((error as HoldfastError).outcome === 'not-applied' ? ('not-applied' as const) : undefined),
  )
  const cancelled = Promise.resolve(session.cancel()).then(() => outcome)
  const reported = await awaitReply(ROLLBACK_TIMEOUT_MS, cancelled).catch(() => undefined)
  return reported === 'applied' && session.isStandbyInDoubt ? undefined : reported
}
