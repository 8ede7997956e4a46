import type { Wakeup } from '../core/wakeup.ts'
import type { Store } from '../store/store.ts'
import type { Activity, Life } from '../worker/background.ts'
import type { RelayCounts } from './figures.ts'
import type { ResolvedOutboxOptions } from './outbox-options.ts'
import type { RelayPartition } from './partition.ts'
import type { ResolvedRelayOptions } from './relay-options.ts'

/** The state that the parts of a running relay share. */
export interface RelayContext {
  readonly store: Store
  readonly outbox: ResolvedOutboxOptions
  readonly options: ResolvedRelayOptions
  readonly life: Life
  readonly counts: RelayCounts
  /** Wakes the loop. Each part rings it after a change. */
  readonly bell: Wakeup
  /** The partitions that this relay holds, by number. */
  readonly partitions: Map<number, RelayPartition>
  /** Reads of the outbox. */
  readonly access: Activity
  /** Messages in flight: being published, or stored by the broker and not yet deleted. */
  inFlight: number
  /** Bytes of the large payloads that are being published. */
  largeBytes: number
  /** Refused messages are logged again after this time, on the monotonic clock. */
  nextRefusalLogAtMs: number
  /** When delayed or parked messages may be due, on the monotonic clock. */
  nextDueAtMs: number
  /** Ends the relay: its broker, or the broker's store, is closed. */
  closed?: Error
  /** The last failure of store or broker since the last `drainOnce`, which rejects with it. */
  lastError: unknown
}
