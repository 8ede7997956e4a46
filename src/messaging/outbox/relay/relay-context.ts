import type { Wakeup } from '../../../core/time/wakeup.ts'
import type { Life } from '../../../primitives/worker/background.ts'
import type { Store } from '../../../store/store.ts'
import type { RelayPartition } from './partition.ts'
import type { ResolvedRelayOptions } from './relay-options.ts'
import type { RelayCounts } from './stats.ts'

/** The settings and counters of a relay. They are kept when its loop restarts. */
export interface RelaySetup {
  readonly store: Store
  /** The name of the outbox. */
  readonly outbox: string
  readonly options: ResolvedRelayOptions
  /** The name under which this relay holds leases. Must be unique. */
  readonly owner: string
  readonly counts: RelayCounts
}

/** The state that `RelayLoop` shares with its components, such as the reader and the publisher. */
export interface RelayContext extends RelaySetup {
  readonly life: Life
  /** The partitions that this relay holds, by number. */
  readonly partitions: ReadonlyMap<number, RelayPartition>
  /** Wakes the loop, so that it chooses its next step again. */
  readonly wakeup: Wakeup
  /** Makes the loop check for delayed and parked messages in its next step. Does not wake the loop. */
  requestDueCheck(): void
}
