import type { LeaseEpoch } from '../../primitives/idempotency/record.ts'
import type { HeldLease } from '../../primitives/lease/held-lease.ts'
import type { Parking } from './parking.ts'

/** A subscription to one partition, and the lease for that partition. */
export interface MessageSource {
  readonly topic: string
  readonly partition: number
  readonly lease: LeaseEpoch
  /** The same lease, with its deadline in this process. */
  readonly heldLease: HeldLease
  /**
   * Set after the previous consumer has crashed. This many of the next messages may have caused the crash.
   */
  suspects: number
  /** Fires if handlers must stop: the lease is lost, or `stop` has waited for `drainTimeoutMs`. */
  readonly signal: AbortSignal
  /** The keys with a dead letter that no newer message has overtaken yet. */
  readonly deadKeys: Set<string>
  readonly parking: Parking
  /** Ends the subscription. Called if a statement finds that another process has taken over the partition. */
  lose(error: unknown): void
}
