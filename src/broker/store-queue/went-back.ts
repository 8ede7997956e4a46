import { HoldfastError } from '../../core/errors.ts'

/**
 * The error that ends a subscription if the store no longer has what this process read or wrote. The subscriber then
 * subscribes again and continues at the stored cursor.
 */
export function wentBack(): HoldfastError<'STORE_UNAVAILABLE'> {
  return new HoldfastError('STORE_UNAVAILABLE', {
    reason:
      'the queue no longer has messages or cursors that were stored before, for example after a failover or a restore; reading again from the stored cursor',
  })
}
