import type { Wakeup } from '../core/wakeup.ts'
import type { Store } from '../store/store.ts'
import type { Activity, Life } from '../worker/background.ts'
import type { RelayCounts } from './figures.ts'
import type { ResolvedOutboxOptions } from './outbox-options.ts'
import type { RelayPartition } from './partition.ts'
import type { ResolvedRelayOptions } from './relay-options.ts'

/** The state that the components of a running relay share. */
export interface RelayContext {
  readonly store: Store
  readonly outbox: ResolvedOutboxOptions
  readonly options: ResolvedRelayOptions
  readonly life: Life
  readonly counts: RelayCounts
  /** Wakes the relay loop. Components trigger it after they change this state. */
  readonly wakeup: Wakeup
  /** The partitions that this relay holds, by number. */
  readonly partitions: Map<number, RelayPartition>
  /** Reports the results of outbox reads to the log and to `health()`. */
  readonly access: Activity
  /** The number of messages that are being published, or are published but not yet deleted. */
  inFlight: number
  /** Bytes of the large payloads that are being published. */
  largeBytes: number
  /** The earliest time for the next warning about a refused message, on the monotonic clock. */
  nextRefusalLogAtMs: number
  /** The time of the next check for delayed and parked messages, on the monotonic clock. */
  nextDueAtMs: number
  /** Set if the broker or the broker's store is closed. The relay then fails with this error. */
  closed?: Error
  /**
   * The last error of the store or the broker. `drainOnce` clears this field when it starts. If the field is
   * set when the drain ends, `drainOnce` throws the error.
   */
  lastError: unknown
}
