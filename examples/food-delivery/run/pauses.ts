/**
 * The supervisor's side of process pauses, which test fencing in the saga flow. `saga/pause.ts` is the other side.
 *
 * 1. Just before it sends a status update, a process requests a pause. The supervisor grants the request only
 *    if another process of the same service can take over. Otherwise both could pause and block all orders.
 * 2. The process stops itself with SIGSTOP. Its leases expire, and the other process finishes the order.
 * 3. The supervisor sends SIGCONT. The process sends its update, which is now stale, and reports that.
 *
 * A pause of fixed length would be unreliable: on a slow machine, the update could arrive before it is stale.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Timeline } from './timeline.ts'

/** A process that can pause itself. A restart creates a new `Pausable`. */
export interface Pausable {
  readonly isAlive: () => boolean
  /** Returns true if another process of the same service can take over. */
  readonly hasSuccessor: () => boolean
  readonly wake: () => void
}

/** A request to pause during the order `key`. A `forced` request waits until a pause is possible. */
export interface Wish {
  readonly service: string
  readonly key: string
  readonly sure: boolean
  readonly answer: (granted: boolean) => void
}

/** The finished orders, by idempotency key. */
export interface Orders {
  has(key: string): boolean
  readonly count: number
}

/** If no order finishes for this long, the paused process is resumed, because it may be blocking the others. */
const STALLED_MS = 25_000
const LOOK_EVERY_MS = 20

export class Pauses {
  readonly #timeline: Timeline
  readonly #ended: Orders
  /** The keys of the orders whose forced pause has already been granted. */
  readonly #had = new Set<string>()
  readonly #under = new Map<Pausable, string>()

  constructor(timeline: Timeline, ended: Orders) {
    this.#timeline = timeline
    this.#ended = ended
  }

  /** True from the grant of a pause until the stale update is sent. The process must not be killed meanwhile. */
  isUnder(process: Pausable): boolean {
    return this.#under.has(process)
  }

  get count(): number {
    return this.#under.size
  }

  async ask(process: Pausable, { service, key, sure, answer }: Wish): Promise<void> {
    while (sure && !this.#had.has(key) && !this.#mayStop(process) && process.isAlive())
      await sleep(LOOK_EVERY_MS)
    const granted = this.#mayStop(process) && !(sure && this.#had.has(key))
    if (granted) {
      this.#under.set(process, key)
      if (sure) this.#had.add(key)
      this.#timeline.add('pause', service, key)
    }
    answer(granted)
    if (granted) await this.#wakeLate(process, key)
  }

  /** Records that the process has resumed and sent its stale update. */
  over(process: Pausable, key: string): void {
    if (this.#under.get(process) === key) this.#under.delete(process)
  }

  #mayStop(process: Pausable): boolean {
    return !this.isUnder(process) && process.isAlive() && process.hasSuccessor()
  }

  async #wakeLate(process: Pausable, key: string): Promise<void> {
    await this.#untilEnded(process, key)
    // Repeat SIGCONT, because the first signal may arrive before the process has stopped itself.
    while (this.isUnder(process) && process.isAlive()) {
      process.wake()
      await sleep(LOOK_EVERY_MS)
    }
    if (!this.isUnder(process)) return
    // The process died during its pause, so another process may pause for this order.
    this.over(process, key)
    this.#had.delete(key)
  }

  async #untilEnded(process: Pausable, key: string): Promise<void> {
    let { count } = this.#ended
    let sinceMs = performance.now()
    while (!this.#ended.has(key) && process.isAlive() && performance.now() - sinceMs < STALLED_MS) {
      await sleep(LOOK_EVERY_MS)
      if (this.#ended.count === count) continue
      count = this.#ended.count
      sinceMs = performance.now()
    }
  }
}
