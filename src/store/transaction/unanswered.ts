/**
 * An unresponsive database causes the same timeout as slow work. The difference is that the transaction could
 * not even begin, or that its ROLLBACK gets no reply either. Jobs and handlers treat such a timeout as an
 * outage. See docs/design/connections.md.
 */
import { withoutFrames } from '../../core/diagnostics/users-frames.ts'
import type { UnansweredRequest } from '../../core/errors/error-table.ts'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { sharedByCopies } from '../engine/shared-by-copies.ts'
import type { Store } from '../store.ts'

const silentStores = sharedByCopies('silentStores', () => new WeakMap<object, Store>())

/**
 * Records that `store` has not answered a request, if `error` is a timeout. Returns the error to throw.
 *
 * A job, step or compensation that catches such a timeout fails its attempt, which counts towards
 * `maxAttempts`. That also holds if the timeout comes from an `AbortSignal.timeout` that the application has
 * passed. A callback that blocks the process until PostgreSQL ends its idle transaction counts as a lost
 * connection.
 */
export function asUnanswered(error: unknown, store: Store, unanswered: UnansweredRequest): unknown {
  // Mark this error without replacing it, because the caller expects to get the reason of its own
  // `AbortSignal.timeout` back.
  if (error instanceof DOMException && error.name === 'TimeoutError') silentStores.set(error, store)
  if (!isHoldfastError(error, 'TRANSACTION_TIMEOUT')) return error
  const details = { ...error.details, unanswered }
  const explained = withoutFrames(() => new HoldfastError('TRANSACTION_TIMEOUT', details))
  Object.assign(explained, error, { details })
  silentStores.set(explained, store)
  return explained
}

/**
 * If `error` is a timeout caused by a store that did not respond, returns that store. Otherwise returns
 * undefined.
 */
export function silentStoreOf(error: unknown): Store | undefined {
  return silentStores.get(error as object)
}
