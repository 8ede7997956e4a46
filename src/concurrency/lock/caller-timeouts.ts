/**
 * An attempt does not count if `acquire` throws because the engine is down. But the caller's own timeout may come
 * first: by default, a handler and `acquire` both allow 30 s. That timeout has the same cause, so it must not count either.
 */
import { isHoldfastError } from '../../core/errors/errors.ts'
import type { RetryHints } from '../../core/errors/retry-hint.ts'
import { whenAborted } from '../../core/time/abort.ts'
import { runningAttempt } from '../../primitives/callback/running-attempt.ts'
import { enclosingScopes } from '../../store/transaction/enclosing-scope.ts'
import type { LocalQueue } from './local-queue.ts'

/** A short timeout comes before the first request has failed. The engine then counts as down after this time. */
const SILENCE_MS = 1_000

/**
 * If the caller's attempt or transaction times out while the requests of `queue` are failing or unanswered, marks that
 * timeout as an outage. Returns a function that stops watching.
 */
export function watchCallerTimeouts(queue: Pick<LocalQueue, 'failure' | 'silenceMs'>): () => void {
  const callers = [runningAttempt.get(), ...enclosingScopes()].filter((caller) => caller !== undefined)
  const stops = callers.map(({ signal }) =>
    whenAborted(signal, () => {
      const { reason } = signal
      const isTimeout =
        isHoldfastError(reason, 'STEP_TIMEOUT') || isHoldfastError(reason, 'TRANSACTION_TIMEOUT')
      const isDown = queue.failure !== undefined || (queue.silenceMs?.() ?? 0) >= SILENCE_MS
      if (isTimeout && isDown) Object.assign(reason, { isUnavailable: true } satisfies RetryHints)
    }),
  )
  return () => {
    for (const stop of stops) stop()
  }
}
