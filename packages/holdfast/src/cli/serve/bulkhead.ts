/**
 * Keeps the steps of one service from occupying all slots of the runner, so that a service that is slow or
 * hangs delays only the transactions that call it.
 *
 * Only `concurrencyPerWorker` steps call the service at a time, so events need not wait behind a backlog of steps. Up to
 * `WAITING_MAX` further steps wait for their turn. The later calls of a transaction go first, so that a backlog does
 * not leave all its transactions half done.
 *
 * A step above both limits waits for a permit, and keeps its slot meanwhile. For a fast service, this
 * provides backpressure: the runner claims sagas only as fast as the service responds. The service counts as
 * overloaded if no step succeeds in the first `SILENCE_MS` of a wait, or if a wait lasts `PERMIT_WAIT_MS`.
 * Such steps are then turned away at once, so that their sagas free their slots and retry later. That ends
 * when no step has been turned away for `SILENCE_MS`.
 *
 * @see Nygard, "Release It!" (2007), the pattern Bulkheads
 */
import { linkSignals } from '../../core/time/abort.ts'
import { systemClock } from '../../core/time/clock.ts'
import { after } from '../../core/time/timer.ts'
import { Deadline, expiryOf } from '../../store/engine/deadline.ts'
import { PrioritySemaphore } from '../../store/priority-semaphore.ts'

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

  /** Returns undefined if the call was turned away, or aborted before its turn. */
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
