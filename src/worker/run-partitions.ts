import type { HeldLease } from '../lease/held-lease.ts'
import { KeptLeases, type KeptLeasesOptions } from '../lease/keep-leases.ts'
import type { Store } from '../store/store.ts'
import type { Life } from './background.ts'

/** The work on one leased partition. It ends by itself when `lease.signal` fires. */
export interface LeasedPart {
  /**
   * Accepts no new work. Resolves when the work in flight has ended; soon, if the lease was lost. Called at least once,
   * and again if the lease is lost during the first call.
   */
  drain(): Promise<void>
}

export interface RunPartitionsOptions extends Omit<KeptLeasesOptions, 'onGained' | 'onDrain' | 'onLost'> {
  /** Starts the work on a partition, whose name is `lease.name`. */
  open(lease: HeldLease): LeasedPart
}

/**
 * Holds a fair share of the partitions and works on each while its lease is held. Before a partition goes to another
 * member, or if the part stops, its work is drained and the lease released. Returns when all work has ended.
 * @throws errors that waiting cannot fix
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
      life.log.error('the work on a lost partition has ended with an error', { lease: lease.name, error })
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
