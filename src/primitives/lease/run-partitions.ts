import type { Store } from '../../store/store.ts'
import type { Life } from '../worker/background.ts'
import type { HeldLease } from './held-lease.ts'
import { KeptLeases, type KeptLeasesOptions } from './keeper-loop.ts'

/** The work on one leased partition. It must stop on its own when `lease.signal` aborts. */
export interface LeasedPart {
  /**
   * Stops accepting new work, and resolves when the work in flight has ended. Must resolve quickly if the
   * lease was lost. Can be called more than once, even while an earlier call is pending.
   */
  drain(): Promise<void>
}

export interface RunPartitionsOptions extends Omit<KeptLeasesOptions, 'onGained' | 'onDrain' | 'onLost'> {
  /** Starts the work on a partition, whose name is `lease.name`. */
  open(lease: HeldLease): LeasedPart
}

/**
 * Leases a fair share of the partitions, and works on each partition while its lease is held. During
 * rebalancing or shutdown, drains a partition before releasing its lease. Resolves when all work has ended.
 * @throws errors that a retry cannot fix
 */
export async function runPartitions(
  life: Life,
  store: Store,
  { open, ...options }: RunPartitionsOptions,
): Promise<void> {
  const parts = new Map<HeldLease, LeasedPart>()
  const ending = new Set<Promise<void>>()
  const end = async (lease: HeldLease, part: LeasedPart): Promise<void> => {
    try {
      await part.drain()
    } catch (error) {
      life.log.error('could not stop the running work after its lease was lost', { lease: lease.name, error })
    }
  }
  const leases = new KeptLeases(life, store, {
    ...options,
    onGained: (lease) => void parts.set(lease, open(lease)),
    onDrain: (lease) => parts.get(lease)?.drain(),
    onLost: (lease) => {
      const part = parts.get(lease)
      if (part === undefined) return
      parts.delete(lease)
      const ended = end(lease, part).finally(() => ending.delete(ended))
      ending.add(ended)
    },
  })
  try {
    await leases.run()
  } finally {
    await Promise.all(ending)
  }
}
