import { type Clock, systemClock } from './clock.ts'
import { unref } from './host-timers.ts'
import { armLazily, cancelLazyArming } from './lazy-timers.ts'

export interface Alarm {
  cancel(): void
}

/**
 * Calls `act` after `ms`, unless the alarm is cancelled first. Set `idle` to let the process exit while the
 * alarm is pending. Long delays can be up to 10 ms late (see `lazy-timers.ts`).
 */
export function after(clock: Clock, ms: number, act: () => void, { idle = false } = {}): Alarm {
  if (clock === systemClock) return new TimerAlarm(ms, act, idle)
  const cancelled = new AbortController()
  clock.sleep(ms, cancelled.signal).then(act, () => {})
  return { cancel: () => cancelled.abort() }
}

/** With a longer delay, `setTimeout` would fire at once. */
const TIMEOUT_MAX_MS = 2 ** 31 - 1

class TimerAlarm implements Alarm {
  #ms: number
  readonly #act: () => void
  readonly #idle: boolean
  #timer: NodeJS.Timeout | undefined
  #isCancelled = false

  constructor(ms: number, act: () => void, idle: boolean) {
    this.#ms = ms
    this.#act = act
    this.#idle = idle
    if (idle || !armLazily(this, ms)) this.arm()
  }

  arm(): void {
    if (this.#isCancelled) return
    const ms = Math.min(this.#ms, TIMEOUT_MAX_MS)
    this.#ms -= ms
    this.#timer = setTimeout(this.#ms > 0 ? () => this.arm() : this.#act, ms)
    if (this.#idle) unref(this.#timer)
  }

  cancel(): void {
    this.#isCancelled = true
    if (this.#timer === undefined) cancelLazyArming(this)
    else clearTimeout(this.#timer)
  }
}

/** Rejects with `timeoutError()` if `promise` has not settled after `ms`. Does not cancel the work. */
export function within<T>(
  clock: Clock,
  ms: number,
  promise: Promise<T>,
  timeoutError: () => unknown = () => new Error(`no response within ${ms} ms`),
): Promise<T> {
  return new Promise<T>((resolve, reject) => {
    const alarm = after(clock, ms, () => reject(timeoutError()))
    promise.then(
      (value) => {
        alarm.cancel()
        resolve(value)
      },
      (error) => {
        alarm.cancel()
        reject(error)
      },
    )
  })
}
