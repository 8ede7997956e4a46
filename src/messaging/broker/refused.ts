import { HoldfastError } from '../../core/errors/errors.ts'
import type { PublishResult } from './broker.ts'

/** Returns the result for a message that the broker can never accept, for example because it is too large. */
export function refusedPermanently(
  broker: string,
  reason: string,
  options: ErrorOptions = {},
): PublishResult {
  return { ...refused(broker, reason, options), isFinal: true }
}

/**
 * Returns the result for a message that the broker has temporarily rejected. A retry may succeed, for example
 * after the queue is created.
 */
export function refused(
  broker: string,
  reason: string,
  options: ErrorOptions = {},
): PublishResult & { readonly kind: 'rejected' } {
  return { kind: 'rejected', error: new HoldfastError('MESSAGE_REJECTED', { broker, reason }, options) }
}
