/**
 * Limits the steps that one process has in flight at one service, so that a service that hangs cannot occupy
 * all slots of the saga runner.
 *
 * A step above the limit waits for a permit, and keeps its slot meanwhile. That is right for a healthy service:
 * the runner then claims sagas only as fast as the service answers. The service is overloaded if no call
 * succeeds in the first `SILENCE_MS` of a wait, or if a wait lasts `PERMIT_WAIT_MS`. Steps above the limit are
 * then turned away at once, so that their sagas free their slots and retry later. The overload ends when no
 * step has been turned away for `SILENCE_MS`.
 *
 * @see Nygard, "Release It!" (2007), the pattern Bulkheads
 */
import { anySignal } from '../../core/time/abort.ts'
import { systemClock } from '../../core/time/clock.ts'
import { after } from '../../core/time/timer.ts'
import { Deadline } from '../../store/engine/deadline.ts'
import { PrioritySemaphore } from '../../store/priority-semaphore.ts'

const SILENCE_MS = 1_000
export const PERMIT_WAIT_MS = 10_000

export class Bulkhead {
  readonly limit: number
  readonly #permits: PrioritySemaphore
  #successes = 0
  #overloadedUntilMs = -Infinity

  constructor(limit: number) {
    this.limit = limit
    this.#permits = new PrioritySemaphore(limit)
  }

  /** Returns undefined if the call was turned away. */
  async run<T extends object>(signal: AbortSignal, call: () => Promise<T>): Promise<T | undefined> {
    const isOverloaded = systemClock.monotonic() < this.#overloadedUntilMs
    const leave = this.#permits.tryEnter() ?? (isOverloaded ? undefined : await this.#wait(signal))
    if (leave === undefined) {
      if (!signal.aborted) this.#overloadedUntilMs = systemClock.monotonic() + SILENCE_MS
      return undefined
    }
    const answer = await call().finally(leave)
    this.#successes += 1
    return answer
  }

  async #wait(signal: AbortSignal): Promise<(() => void) | undefined> {
    const [silent, before] = [new AbortController(), this.#successes]
    const alarm = after(systemClock, SILENCE_MS, () => {
      if (this.#successes === before) silent.abort()
    })
    const late = () => new Error('no permit has become free')
    const deadline = new Deadline(PERMIT_WAIT_MS, late, anySignal(signal, silent.signal))
    const leave = await this.#permits.enter(deadline).catch(() => undefined)
    alarm.cancel()
    deadline.clear()
    return leave
  }
}
