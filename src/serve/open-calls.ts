/**
 * Applies a concurrency limit and a timeout to one process's calls to one service. Steps and events share the
 * limit, and wait for their turn in a `PrioritySemaphore`. Events get at most half of the limit, because
 * a customer may be waiting for a step.
 *
 * If a service receives more calls than it can process at once, it queues the rest. A call must not time out
 * just because it is queued there, so its timeout restarts whenever the service answers a call that was sent
 * before it. Fewer than `limit` calls are ahead, so no call lasts longer than `limit` times `timeoutMs`.
 */
import { linkSignals } from '../core/time/abort.ts'
import { systemClock } from '../core/time/clock.ts'
import { after } from '../core/time/timer.ts'
import { TIMER_MAX_MS } from '../core/validation/option-schemas.ts'
import { notCalled } from '../participant/unanswered.ts'
import { expiryOf } from '../store/engine/deadline.ts'
import { PrioritySemaphore } from '../store/priority-semaphore.ts'

export interface CallLimits {
  readonly signal: AbortSignal
  readonly timeoutMs: number
}

export class OpenCalls {
  /** The maximum number of concurrent calls that deliver events. */
  readonly eventLimit: number
  readonly #limit: number
  readonly #timeoutMs: number
  readonly #permits: PrioritySemaphore
  readonly #eventPermits: PrioritySemaphore
  /** For each open call, the function that restarts its timeout. The oldest call comes first. */
  readonly #restarts: (() => void)[] = []

  constructor(limit: number, timeoutMs: number) {
    this.#limit = limit
    this.#timeoutMs = timeoutMs
    this.#permits = new PrioritySemaphore(limit)
    this.eventLimit = Math.max(1, Math.floor(limit / 2))
    this.#eventPermits = new PrioritySemaphore(this.eventLimit)
  }

  /** Like `run`, but also subject to the lower limit for events. */
  async runEvent<T>(signal: AbortSignal, send: (limits: CallLimits) => Promise<T>): Promise<T> {
    const leave = await takeTurn(this.#eventPermits, 'event', signal)
    return this.run('event', signal, send).finally(leave)
  }

  /** @throws the error of `send`, or STEP_UNANSWERED with the outcome `not-applied` if nothing was sent */
  async run<T>(subject: string, signal: AbortSignal, send: (limits: CallLimits) => Promise<T>): Promise<T> {
    const leave = await takeTurn(this.#permits, subject, signal)
    const late = new AbortController()
    const start = () =>
      after(systemClock, this.#timeoutMs, () => late.abort(new Error(`timeout after ${this.#timeoutMs} ms`)))
    let alarm = start()
    const restart = (): void => {
      alarm.cancel()
      alarm = start()
    }
    this.#restarts.push(restart)
    const call = linkSignals(signal, late.signal)
    const limits = {
      signal: call.signal,
      timeoutMs: Math.min((this.#limit + 1) * this.#timeoutMs, TIMER_MAX_MS),
    }
    try {
      return await send(limits)
    } catch (error) {
      // A transport throws the signal's own reason only if it has sent nothing.
      if (!late.signal.aborted || error !== late.signal.reason) throw error
      throw notCalled(subject, `could not connect within ${this.#timeoutMs} ms`)
    } finally {
      alarm.cancel()
      call.unlink()
      const index = this.#restarts.indexOf(restart)
      this.#restarts.splice(index, 1)
      if (!limits.signal.aborted) for (const later of this.#restarts.slice(index)) later()
      leave()
    }
  }
}

function takeTurn(permits: PrioritySemaphore, subject: string, signal: AbortSignal): Promise<() => void> {
  return permits.enter(expiryOf(signal)).catch(() => {
    throw notCalled(subject, 'the call was stopped while it waited for other calls to the service to finish')
  })
}
