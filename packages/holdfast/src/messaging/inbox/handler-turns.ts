import { orAbort } from '../../core/time/abort.ts'
import { poolOfStore } from '../../store/pool-of.ts'
import { PrioritySemaphore } from '../../store/priority-semaphore.ts'
import type { Store } from '../../store/store.ts'

const turnsOfPool = new WeakMap<object, PrioritySemaphore>()

/**
 * Returns how many connections the handlers of all consumers may hold together.
 *
 * One connection stays free, so that a handler cannot deadlock if it queries `store` instead of `tx`. If the
 * pool has at least four connections, another connection stays free for lease renewals.
 */
export function handlerConnectionsMax(store: Store): number {
  const max = (poolOfStore.get(store) as { options?: { max?: number } } | undefined)?.options?.max
  return max === undefined ? Number.POSITIVE_INFINITY : Math.max(1, max - (max >= 4 ? 2 : 1))
}

/** Returns the semaphore that limits the handlers of all consumers on the store's pool. */
export function handlerTurns(store: Store): PrioritySemaphore {
  const pool = (poolOfStore.get(store) ?? store) as object
  const turns = turnsOfPool.get(pool) ?? new PrioritySemaphore(handlerConnectionsMax(store))
  turnsOfPool.set(pool, turns)
  return turns
}

/** Acquires the semaphore and returns a function that releases it. @throws the signal's reason */
export async function waitForTurn(turns: PrioritySemaphore, signal: AbortSignal): Promise<() => void> {
  const entering = turns.enter()
  try {
    return await orAbort(entering, signal)
  } catch (error) {
    void entering.then((leave) => leave())
    throw error
  }
}
