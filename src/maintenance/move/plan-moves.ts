import type { CitusStore, CitusWorker, Cluster } from '../../shards/citus-catalog.ts'

/**
 * Returns the new worker of each store that should move. First moves all stores off the workers that do not
 * accept shards, and then rebalances the stores until the workers' counts differ by at most one. Uses no I/O.
 */
export function planMoves({ workers, stores }: Cluster): Map<string, CitusWorker> {
  const moves = new Map<string, CitusWorker>()
  const targets = workers.filter(({ takesShards }) => takesShards)
  if (targets.length === 0) return moves
  const groupOf = (store: CitusStore) => moves.get(store.name)?.group ?? store.group
  const storesOn = ({ group }: CitusWorker) => stores.filter((store) => groupOf(store) === group)
  const byLoad = () => targets.toSorted((a, b) => storesOn(a).length - storesOn(b).length)
  for (const store of stores)
    if (!targets.some(({ group }) => group === store.group)) moves.set(store.name, byLoad()[0] as CitusWorker)
  for (;;) {
    const [emptiest, fullest] = [byLoad()[0], byLoad().at(-1)] as [CitusWorker, CitusWorker]
    if (storesOn(fullest).length - storesOn(emptiest).length <= 1) return moves
    // Avoid moving the home store, because the locks of all stores are unavailable while it moves.
    moves.set(storesOn(fullest).findLast(({ isHome }) => !isHome)?.name as string, emptiest)
  }
}
