/**
 * Keeps the steps of one service from occupying all slots of the runner, so that a service that is slow or
 * hangs delays only the transactions that call it.
 *
 * Only `concurrencyPerWorker` steps call the service at a time, so events need not wait behind a backlog of
 * steps. Up to `WAITING_MAX` more steps wait in a queue. Transactions that have already begun take priority
 * over new ones, so that a backlog does not leave all its transactions half done.
 *
 * If that queue is full too, a step waits for a place in it (a permit), and keeps its runner slot meanwhile.
 * For a fast service, this provides backpressure: the runner claims sagas only as fast as the service
 * responds. The service is considered overloaded if no step succeeds in the first `SILENCE_MS` of such a
 * wait, or if the wait lasts `PERMIT_WAIT_MS`. Steps that find the queue full are then rejected at once, so
 * that their sagas free their slots and retry later. The service is considered healthy again when no step has
 * been rejected for `SILENCE_MS`.
 *
 * @see Nygard, "Release It!" (2007), the pattern Bulkheads
 */
import { linkSignals } from '../core/time/abort.ts'
import { systemClock } from '../core/time/clock.ts'
import { after } from '../core/time/timer.ts'
import { Deadline, expiryOf } from '../store/engine/deadline.ts'
import { PrioritySemaphore } from '../store/priority-semaphore.ts'

const WAITING_MAX = 500
const SILENCE_MS = 1_000
const PERMIT_WAIT_MS = 10_000

export class Bulkhead {
  /** The maximum number of steps that are calling the service or queued for it. */
  readonly limit: number
  readonly #turns: PrioritySemaphore
  readonly #permits: PrioritySemaphore
  #successes = 0
  #overloadedUntilMs = -Infinity

  constructor(concurrencyPerWorker: number) {
    this.limit = concurrencyPerWorker + WAITING_MAX
    this.#turns = new PrioritySemaphore(concurrencyPerWorker)
    this.#permits = new PrioritySemaphore(this.limit)
  }

  /**
   * Runs `call` within the limits. Returns undefined without running it if the service is overloaded, or if
   * `signal` aborts while it is queued.
   */
  async run<T extends object>(
    { signal, isFirst }: { readonly signal: AbortSignal; readonly isFirst: boolean },
    call: () => Promise<T>,
  ): Promise<T | undefined> {
    const isOverloaded = systemClock.monotonic() < this.#overloadedUntilMs
    const leave = this.#permits.tryEnter() ?? (isOverloaded ? undefined : await this.#wait(signal))
    if (leave === undefined) {
      if (!signal.aborted) this.#overloadedUntilMs = systemClock.monotonic() + SILENCE_MS
      return undefined
    }
    const endTurn = await this.#turns.enter(expiryOf(signal), { urgent: !isFirst }).catch(() => undefined)
    try {
      if (endTurn === undefined) return undefined
      const answer = await call().finally(endTurn)
      this.#successes += 1
      return answer
    } finally {
      leave()
    }
  }

  async #wait(signal: AbortSignal): Promise<(() => void) | undefined> {
    const silent = linkSignals(signal)
    const before = this.#successes
    const alarm = after(systemClock, SILENCE_MS, () => {
      if (this.#successes === before) silent.abort()
    })
    const late = () => new Error('no permit has become free')
    const deadline = new Deadline(PERMIT_WAIT_MS, late, silent.signal)
    const leave = await this.#permits.enter(deadline).catch(() => undefined)
    alarm.cancel()
    deadline.clear()
    silent.unlink()
    return leave
  }
}
