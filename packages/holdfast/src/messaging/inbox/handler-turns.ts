/**
 * Divides the connections of a pool among the handlers of all consumers. A handler needs a turn.
 *
 * A consumer whose handlers hang must not stop its neighbours. So one turn stays free for each other consumer
 * that holds none, up to half of all turns. A free turn goes to the waiting consumer that holds the fewest.
 */

import { type Alarm, after } from '../../core/time/timer.ts'
import type { Activity, Life } from '../../primitives/worker/background.ts'
import { engineOf } from '../../store/orm/engine-of.ts'
import type { Store } from '../../store/store.ts'

/** A consumer reports it if it has received no turn for this long. */
const REPORT_MS = 5_000

const consumersOfPool = new WeakMap<object, Set<HandlerTurns>>()

/**
 * Returns how many connections the handlers of all consumers may hold together.
 *
 * One connection stays free, so that a handler cannot deadlock if it queries `store` instead of `tx`. If the
 * pool has at least four connections, another connection stays free for lease renewals.
 */
export function maxHandlerConnections(store: Store): number {
  const max = engineOf(store).pool?.options?.max
  return max === undefined ? Number.POSITIVE_INFINITY : Math.max(1, max - (max >= 4 ? 2 : 1))
}

/** The turns of one consumer. */
export class HandlerTurns {
  readonly #life: Life
  readonly #all: Set<HandlerTurns>
  readonly #total: number
  readonly #waiters = new Set<() => void>()
  readonly #waiting: Activity
  #held = 0
  #alarm: Alarm | undefined

  constructor(life: Life, store: Store) {
    const pool = engineOf(store).pool ?? store
    this.#life = life
    this.#total = maxHandlerConnections(store)
    this.#waiting = life.activity('get a connection for a handler', {}, { delaysReady: false })
    this.#all = (consumersOfPool.get(pool) ?? new Set()).add(this)
    consumersOfPool.set(pool, this.#all)
  }

  /** Returns undefined if a turn is free. Call `leave` unless it rejects. @throws the signal's reason */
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
    // Among consumers with equally many turns, this one is now the last.
    if (this.#all.delete(this)) this.#all.add(this)
    this.#admit()
  }

  close(): void {
    this.#all.delete(this)
    this.#admit()
  }

  #mayEnter(): boolean {
    let [free, idle] = [this.#total, 0]
    for (const other of this.#all) {
      free -= other.#held
      if (other.#held === 0) idle += 1
    }
    return free > (this.#held === 0 ? 0 : Math.min(idle, Math.floor(this.#total / 2)))
  }

  #admit(): void {
    for (;;) {
      let next: HandlerTurns | undefined
      for (const one of this.#all)
        if (one.#waiters.size > 0 && (next === undefined || one.#held < next.#held)) next = one
      if (next === undefined || !next.#mayEnter()) return
      const [first] = next.#waiters
      first?.()
    }
  }

  /** Restarts the time after which a wait is reported. */
  #watch(): void {
    this.#alarm?.cancel()
    if (this.#waiting.failures > 0) this.#waiting.succeeded()
    if (this.#waiters.size === 0) return
    this.#alarm = after(this.#life.clock, REPORT_MS, () => {
      const reason = `no connection has become free for ${REPORT_MS} ms; this consumer's handlers hold ${this.#held} of the ${this.#total} that all consumers share`
      this.#waiting.failed(new Error(`${reason}; enlarge the pool, or shorten the slow handlers`))
    })
  }
}
