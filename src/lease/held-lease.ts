import { HoldfastError } from '../core/errors.ts'
import type { Lease, LeaseRef } from './lease.ts'
import { Tenure, type Tenures } from './tenure.ts'

/** A lease that `keepLeases` holds and renews. */
export interface HeldLease extends LeaseRef {
  readonly owner: string
  /**
   * Fires with LEASE_LOST if the lease is released or lost, and always a tenth of its duration before it can expire at
   * the store. Timers of a process that was paused fire late; `isHeld` does not.
   */
  readonly signal: AbortSignal
  /** Until this time on `store.clock.monotonic()` the lease is used. Each renewal extends it. */
  readonly usableUntilMs: number
  /**
   * Returns false after the deadline, even if no timer has fired yet. The process can be paused directly afterwards, so
   * this saves work but proves nothing. Only the epoch in the write does.
   */
  isHeld(): boolean
}

/** The lease as its keeper sees it. */
export class KeptLease extends Tenure implements HeldLease {
  readonly scope: string
  readonly name: string
  readonly owner: string
  readonly epoch: bigint

  constructor(lease: Lease, tenures: Tenures<KeptLease>) {
    super(tenures, lease)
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
