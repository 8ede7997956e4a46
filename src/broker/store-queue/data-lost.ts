import { HoldfastError } from '../../core/errors.ts'

/**
 * Returns the error that ends a subscription if the store has lost rows that this process read or wrote. The
 * subscriber then resubscribes and resumes at the stored cursor.
 */
export function queueDataLost(): HoldfastError<'STORE_UNAVAILABLE'> {
  return new HoldfastError('STORE_UNAVAILABLE', {
    reason:
      'the queue has lost messages or cursors, for example in a failover or a restore; resuming at the stored cursor',
  })
}
