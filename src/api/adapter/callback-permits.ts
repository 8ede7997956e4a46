import { systemClock } from '../../core/time/clock.ts'
import type { Expiry } from '../../store/engine/deadline.ts'
import { PrioritySemaphore } from '../../store/priority-semaphore.ts'
import { BRIEF_WAIT_MS, waitBriefly } from '../../store/transaction/brief-wait.ts'

/**
 * The permits to open a transaction of a library.
 *
 * A call that joins a transaction has its connection already, but Holdfast only learns that afterwards, so the call
 * waits for a permit too. If such transactions fill the pool, the holders of all permits would wait for a connection
 * forever. So a call that may join goes on without a permit once all holders are stalled.
 */
export class CallbackPermits extends PrioritySemaphore {
  /** How many holders are opening their transactions, and when that number last changed. */
  #opening = 0
  #changedAtMs = 0

  async whileOpening<T>(open: () => Promise<T>): Promise<T> {
    this.#count(1)
    return open().finally(() => this.#count(-1))
  }

  /** Like `enter`, but returns undefined if all holders are stalled. */
  async enterUnlessStalled(expiry: Expiry): Promise<(() => void) | undefined> {
    const entering = this.enter(expiry)
    do if (await waitBriefly(entering)) return entering
    while (this.#opening < this.permits || systemClock.monotonic() < this.#changedAtMs + BRIEF_WAIT_MS)
    entering.then((leave) => leave()).catch(() => {})
    return undefined
  }

  #count(change: number): void {
    this.#opening += change
    this.#changedAtMs = systemClock.monotonic()
  }
}
