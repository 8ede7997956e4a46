import { HoldfastError } from '../core/errors.ts'
import type { PublishResult } from './broker.ts'

/** The result for a message that the broker never accepts as it is, for example because it is too large. */
export function neverAccepted(broker: string, reason: string, options: ErrorOptions = {}): PublishResult {
  return { ...refused(broker, reason, options), isFinal: true }
}

/** The result for a message that the broker can accept later, for example when its queue exists. */
export function refused(
  broker: string,
  reason: string,
  options: ErrorOptions = {},
): PublishResult & { readonly kind: 'refused' } {
  return { kind: 'refused', error: new HoldfastError('MESSAGE_REFUSED', { broker, reason }, options) }
}
