import { uniqueOwner } from '../../../primitives/lease/owner.ts'
import { type Background, BackgroundPart } from '../../../primitives/worker/background.ts'
import type { Store } from '../../../store/store.ts'
import { RELAY_DRAIN_MS, RelayLoop } from './relay-loop.ts'
import type { ResolvedRelayOptions } from './relay-options.ts'
import type { RelayStats } from './stats.ts'

export interface Relay extends Background {
  stats(): RelayStats
}

/**
 * Returns a relay, which publishes the messages of the outbox named `outbox` from its start until it is stopped.
 * If the database is unavailable, the relay waits for it.
 */
export function createRelay(store: Store, outbox: string, options: ResolvedRelayOptions): Relay {
  const { log } = options
  const counts = { relayed: 0, retries: 0, deadLetters: 0, reads: 0, emptyReads: 0 }
  const owner = uniqueOwner(options.owner)
  let loop: RelayLoop | undefined
  const worker = new BackgroundPart(
    {
      name: 'outbox worker',
      fields: { outbox },
      clock: store.clock,
      log,
      drainTimeoutMs: RELAY_DRAIN_MS,
    },
    async (life) => {
      if (life.stopping.aborted) return
      loop = new RelayLoop(life, { store, outbox, options, owner, counts })
      await loop.run()
    },
  )
  const stats = (): RelayStats => ({
    ...counts,
    owner,
    partitions: loop?.partitions.size ?? 0,
    inFlight: loop?.inFlight ?? 0,
  })
  return Object.assign(worker, { stats })
}
