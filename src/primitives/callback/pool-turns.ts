/**
 * Divides the connections of a pool among all background callbacks. A callback needs a *turn*, which is a
 * permit to use one connection. A *holder* of turns is a consumer, a kind of work, or the routes of a
 * participant.
 *
 * A holder whose callbacks hang must not starve the others. One turn is therefore reserved for each other
 * holder that has none. At most two turns are reserved in total, and at most half of a small pool. A free
 * turn goes to the waiting holder that has the fewest.
 */

import { type Alarm, after } from '../../core/time/timer.ts'
import { engineOf } from '../../store/orm/engine-of.ts'
import type { Store } from '../../store/store.ts'
import type { Activity } from '../worker/background.ts'

/**
 * Reserving more would waste connections, because most kinds of work are usually idle, and many never open a
 * transaction.
 */
const RESERVED_MAX = 2

/** A wait for a connection is reported after this time. */
const REPORT_MS = 5_000

const holdersOfPool = new WeakMap<object, Set<PoolTurns>>()

/**
 * Returns how many connections all background callbacks may hold together.
 *
 * One connection stays free, for the application and for a callback that reads outside its `tx`. If the
 * pool has at least four connections, another connection stays free for lease renewals.
 */
export function maxCallbackConnections(store: Store): number {
  if (store.dialect.singleWriter) return 1
  const max = callbackPoolOf(store)?.options?.max
  return max === undefined ? Number.POSITIVE_INFINITY : Math.max(1, max - (max >= 4 ? 2 : 1))
}

export function poolOf(store: Store): object {
  return callbackPoolOf(store) ?? store
}

function callbackPoolOf(store: Store) {
  const { callbackPool, pool } = engineOf(store)
  return callbackPool ?? pool
}

/** The turns of one holder on one pool. */
export class PoolTurns {
  readonly #store: Store
  readonly #all: Set<PoolTurns>
  readonly #total: number
  readonly #waiters = new Set<() => void>()
  readonly #waiting: Activity | undefined
  #held = 0
  #alarm: Alarm | undefined

  /** A long wait for a connection is reported to `waiting`, which shows it in the worker's log and health. */
  constructor(store: Store, waiting?: Activity) {
    const pool = poolOf(store)
    this.#store = store
    this.#total = maxCallbackConnections(store)
    this.#waiting = waiting
    this.#all = (holdersOfPool.get(pool) ?? new Set()).add(this)
    holdersOfPool.set(pool, this.#all)
  }

  get hasWaiters(): boolean {
    return this.#waiters.size > 0
  }

  /**
   * Takes a turn. Returns undefined if one is free, and otherwise a promise to await. Call `leave`
   * afterwards, unless that promise rejects. @throws the signal's reason
   */
  enter(signal: AbortSignal): Promise<void> | undefined {
    if (this.#waiters.size === 0 && this.#mayEnter()) {
      this.#held += 1
      return undefined
    }
    signal.throwIfAborted()
    return new Promise((resolve, reject) => {
      const end = (): void => {
        signal.removeEventListener('abort', end)
        this.#waiters.delete(end)
        this.#watch()
        if (signal.aborted) reject(signal.reason)
        else {
          this.#held += 1
          resolve()
        }
      }
      signal.addEventListener('abort', end)
      if (this.#waiters.add(end).size === 1) this.#watch()
    })
  }

  leave(): void {
    this.#held -= 1
    // Move this holder to the end, so that the others win a tie for the next turn.
    if (this.#all.delete(this)) this.#all.add(this)
    this.#admit()
  }

  close(): void {
    this.#all.delete(this)
    this.#admit()
  }

  #mayEnter(): boolean {
    let free = this.#total
    let idle = 0
    for (const other of this.#all) {
      free -= other.#held
      if (other.#held === 0) idle += 1
    }
    return free > (this.#held === 0 ? 0 : Math.min(idle, RESERVED_MAX, Math.floor(this.#total / 2)))
  }

  #admit(): void {
    for (;;) {
      let next: PoolTurns | undefined
      for (const one of this.#all)
        if (one.#waiters.size > 0 && (next === undefined || one.#held < next.#held)) next = one
      if (next === undefined || !next.#mayEnter()) return
      const [first] = next.#waiters
      first?.()
    }
  }

  /** Restarts the time after which a wait is reported. */
  #watch(): void {
    if (this.#waiting === undefined) return
    this.#alarm?.cancel()
    if (this.#waiting.failures > 0) this.#waiting.succeeded()
    if (this.#waiters.size === 0) return
    this.#alarm = after(this.#store.clock, REPORT_MS, () => {
      const reason =
        `no connection has become free for ${REPORT_MS} ms; ` +
        `these callbacks hold ${this.#held} of the ${this.#total} that all background work shares`
      const { library } = engineOf(this.#store)
      const pool = library === undefined ? 'the pool' : `the pool of ${library.name}`
      const remedy = this.#store.dialect.singleWriter
        ? 'SQLite has one writer, so shorten the slow callbacks'
        : `either the database is not responding, or the callbacks are too slow for the size of ${pool}`
      this.#waiting?.failed(new Error(`${reason}; ${remedy}`))
    })
  }
}
