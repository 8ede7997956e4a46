import type { Transaction } from '../../store/store.ts'
import type { ResolvedDefinition } from '../definition/definition.ts'
import { limitOfKey } from '../rows/key-limits.ts'
import { readHeadsOfKeys, type Search } from './candidates.ts'
import type { Candidate, Usage } from './scheduler.ts'
import {
  SWEEP_START,
  sweep,
  throttle,
  WAIT_PER_ITEM_MS,
  wakeAfterWindow,
  wakeKeysWithRoom,
} from './throttled.ts'

/** Looking for keys to throttle is expensive, so after a search that found none, this many walks omit it. */
const WALKS_WITHOUT_THROTTLING = 20

/**
 * One runner's walks over the keys of one kind (see candidates.ts). Each walk starts with the key at which the previous
 * one stopped, so that every key is eventually visited.
 */
export class KeyWalk {
  #firstKey = ''
  #swept = SWEEP_START
  #walksUntilThrottling = 0

  /** Returns the first due items of the next keys that are below their limits. */
  async next(
    tx: Transaction,
    definition: ResolvedDefinition,
    usage: Usage,
    search: Search,
  ): Promise<Candidate[]> {
    const [areAllWoken, swept, heads] = await Promise.all([
      wakeAfterWindow(tx, definition),
      usage.ratePerKey && sweep(tx, definition, this.#swept),
      this.#walk(tx, definition, usage, search),
    ])
    this.#swept = swept ?? SWEEP_START
    // Once the cleanup has deleted a key's window, the walk cannot tell that the key has older, throttled items.
    return areAllWoken ? heads : []
  }

  /** Wraps around after the last key. */
  async #walk(
    tx: Transaction,
    definition: ResolvedDefinition,
    usage: Usage,
    search: Search,
  ): Promise<Candidate[]> {
    const firstKey = this.#firstKey
    const { concurrencyPerKey, held, storedConcurrency, ratePerKey } = usage
    const full = [...held]
      .filter(([key, count]) => count >= limitOfKey(concurrencyPerKey, storedConcurrency.get(key)))
      .map(([key]) => key)
    const throttles = (ratePerKey?.perMs ?? 0) > WAIT_PER_ITEM_MS && this.#walksUntilThrottling-- <= 0
    const [throttled, , { heads, lastKey }] = await Promise.all([
      throttles && throttle(tx, definition, firstKey),
      ratePerKey && wakeKeysWithRoom(tx, definition, full, firstKey),
      readHeadsOfKeys(tx, definition, usage, search, { full, firstKey }),
    ])
    this.#firstKey = lastKey ?? ''
    if (throttled === 0) this.#walksUntilThrottling = WALKS_WITHOUT_THROTTLING
    return lastKey !== undefined || firstKey === ''
      ? heads
      : [...heads, ...(await this.#walk(tx, definition, usage, search))]
  }
}
