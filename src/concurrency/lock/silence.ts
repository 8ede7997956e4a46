import type { Clock } from '../../core/time/clock.ts'
import { type Alarm, after } from '../../core/time/timer.ts'

/**
 * Notices a server that keeps its connection open, but no longer replies. A frozen machine and a network
 * partition both look like this, and the drivers of Redis and ZooKeeper would wait forever.
 *
 * Calls `onSilence` if requests are pending and none was answered for about `silenceMs`, and again after each
 * further `silenceMs`. It needs one timer for all requests.
 */
export class SilenceWatch {
  readonly #clock: Clock
  readonly #silenceMs: () => number
  readonly #onSilence: () => void
  #open = 0
  #silentChecks = 0
  #alarm: Alarm | undefined

  constructor(clock: Clock, silenceMs: () => number, onSilence: () => void) {
    this.#clock = clock
    this.#silenceMs = silenceMs
    this.#onSilence = onSilence
  }

  sent(): void {
    if (this.#open++ === 0) this.#silentChecks = 0
    if (this.#alarm === undefined) this.#arm()
  }

  /** Call this when a request has ended, in whatever way. */
  ended(): void {
    this.#open--
  }

  heard(): void {
    this.#silentChecks = 0
  }

  /**
   * Schedules the next check. Silence is measured in checks instead of elapsed time, so that a pause of this
   * process is not mistaken for an unresponsive server.
   */
  #arm(): void {
    const check = (): void => {
      this.#alarm = undefined
      if (this.#open === 0) return
      this.#arm()
      if (++this.#silentChecks < CHECKS) return
      this.#silentChecks = 0
      this.#onSilence()
    }
    this.#alarm = after(this.#clock, this.#silenceMs() / CHECKS, check, { idle: true })
  }
}

const CHECKS = 4
