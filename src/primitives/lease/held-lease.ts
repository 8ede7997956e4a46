import { HoldfastError } from '../../core/errors/errors.ts'
import type { Lease, LeaseRef } from './lease.ts'
import { LeaseDeadline, type LeaseDeadlines } from './lease-deadline.ts'

/** A lease that this process holds, and that `KeptLeases` renews. */
export interface HeldLease extends LeaseRef {
  readonly owner: string
  readonly ttlMs: number
  /**
   * Fires with LEASE_LOST when the lease is released or lost. If renewals fail, it fires at least a tenth of
   * `ttlMs` before the lease can expire in the store. In a paused process the signal fires late, so check
   * `isHeld` too.
   */
  readonly signal: AbortSignal
  /** The time until which the holder can use the lease, on `store.clock.monotonic()`. Renewals extend it. */
  readonly usableUntilMs: number
  /**
   * Returns false after the deadline, even if no timer has fired yet. The process can be paused right after
   * this check, so writes must still verify the epoch with `fence` or `writeIdempotencyRecord`.
   */
  isHeld(): boolean
}

/** A held lease with the methods that `KeptLeases` needs to extend and end it. */
export class KeptLease extends LeaseDeadline implements HeldLease {
  readonly scope: string
  readonly name: string
  readonly owner: string
  readonly epoch: bigint

  constructor(lease: Lease, leaseDeadlines: LeaseDeadlines<KeptLease>) {
    super(leaseDeadlines, lease)
    this.scope = lease.scope
    this.name = lease.name
    this.owner = lease.owner
    this.epoch = lease.epoch
  }

  protected lostError(reason: string, options: ErrorOptions): Error {
    const { scope, name, epoch } = this
    return new HoldfastError('LEASE_LOST', { scope, name, epoch, reason }, options)
  }
}
