/**
 * The supervisor's side of process pauses, which test fencing in the saga flow. `saga/pause.ts` is the
 * other side.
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

/**
 * A process's request to pause while it handles the order with the idempotency key `key`. If `forced` is
 * true, the request waits until a pause is possible.
 */
export interface PauseRequest {
  readonly service: string
  readonly key: string
  readonly forced: boolean
  readonly answer: (granted: boolean) => void
}

/** The finished orders, by idempotency key. */
export interface Orders {
  has(key: string): boolean
  readonly count: number
}

/**
 * If no order finishes for this long, the paused process is resumed, because it may be blocking the others.
 */
const STALLED_MS = 25_000
const POLL_MS = 20

export class Pauses {
  readonly #timeline: Timeline
  readonly #ended: Orders
  /** Some orders must have one pause. This set has the keys of the orders that already got that pause. */
  readonly #forcedKeys = new Set<string>()
  readonly #paused = new Map<Pausable, string>()

  constructor(timeline: Timeline, ended: Orders) {
    this.#timeline = timeline
    this.#ended = ended
  }

  /**
   * Returns true if the process was allowed to pause and has not sent its stale update yet. Such a process
   * must not be killed.
   */
  isPaused(process: Pausable): boolean {
    return this.#paused.has(process)
  }

  get count(): number {
    return this.#paused.size
  }

  async ask(process: Pausable, { service, key, forced, answer }: PauseRequest): Promise<void> {
    while (forced && !this.#forcedKeys.has(key) && !this.#mayPause(process) && process.isAlive())
      await sleep(POLL_MS)
    const granted = this.#mayPause(process) && !(forced && this.#forcedKeys.has(key))
    if (granted) {
      this.#paused.set(process, key)
      if (forced) this.#forcedKeys.add(key)
      this.#timeline.add('pause', service, key)
    }
    answer(granted)
    if (granted) await this.#wakeLate(process, key)
  }

  /** Records that the process has resumed and sent its stale update. */
  finish(process: Pausable, key: string): void {
    if (this.#paused.get(process) === key) this.#paused.delete(process)
  }

  #mayPause(process: Pausable): boolean {
    return !this.isPaused(process) && process.isAlive() && process.hasSuccessor()
  }

  async #wakeLate(process: Pausable, key: string): Promise<void> {
    await this.#untilEnded(process, key)
    // Repeat SIGCONT, because the first signal may arrive before the process has stopped itself.
    while (this.isPaused(process) && process.isAlive()) {
      process.wake()
      await sleep(POLL_MS)
    }
    if (!this.isPaused(process)) return
    // The process died during its pause, so another process may pause for this order.
    this.finish(process, key)
    this.#forcedKeys.delete(key)
  }

  async #untilEnded(process: Pausable, key: string): Promise<void> {
    let { count } = this.#ended
    let sinceMs = performance.now()
    while (!this.#ended.has(key) && process.isAlive() && performance.now() - sinceMs < STALLED_MS) {
      await sleep(POLL_MS)
      if (this.#ended.count === count) continue
      count = this.#ended.count
      sinceMs = performance.now()
    }
  }
}
