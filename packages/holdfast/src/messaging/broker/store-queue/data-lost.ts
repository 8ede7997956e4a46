import { HoldfastError } from '../../../core/errors/errors.ts'

/** The error for a subscription after data loss. The subscriber then resumes at the stored cursor. */
export function queueDataLost(): HoldfastError<'STORE_UNAVAILABLE'> {
  return new HoldfastError('STORE_UNAVAILABLE', {
    reason:
      'the queue has lost messages or cursors, for example in a failover or a restore; resuming at the stored cursor',
  })
}
