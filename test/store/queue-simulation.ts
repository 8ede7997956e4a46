/** Simulates the callers of a pool on a fake clock, so that minutes of overload take milliseconds. */
import { systemClock } from '../../src/core/time/clock.ts'
import type { Expiry } from '../../src/store/engine/deadline.ts'
import { PrioritySemaphore } from '../../src/store/priority-semaphore.ts'

export interface Callers {
  readonly timeoutMs: number | ((call: number) => number)
  /** Calls arrive at this rate, and do not wait for each other. */
  readonly perSecond?: number
  /** This many callers each begin their next call when their previous one has ended. */
  readonly count?: number
  readonly fromMs?: number
  readonly untilMs?: number
}

export interface Scenario {
  readonly permits: number
  /** The average duration of a transaction. Each one differs from it by up to a quarter. */
  readonly workMs: number
  /** How long it takes to cancel and roll back a transaction that has expired. Default a tenth of `workMs`. */
  readonly rollbackMs?: number
  readonly durationMs: number
  /** No transaction finishes before this time, as if a table were locked. */
  readonly stallMs?: number
  readonly callers: readonly Callers[]
}

export interface Counts {
  committed: number
  failed: number
}

/** Returns the outcomes for each group of callers. */
export async function simulate(scenario: Scenario, order: 'adaptive' | 'arrival'): Promise<Counts[]> {
  const { permits, workMs, rollbackMs = workMs / 10, durationMs, stallMs = 0 } = scenario
  using time = new Timeline()
  const semaphore = new PrioritySemaphore(permits)
  // Urgent waiters are always served in the order of their arrival.
  const options = { urgent: order === 'arrival' }
  let begun = 0

  function call(timeoutMs: number, onEnd: (outcome: keyof Counts) => void): void {
    const expiry = new ManualExpiry()
    let leave: (() => void) | undefined
    let hasEnded = false
    time.at(time.nowMs + timeoutMs, () => {
      if (hasEnded) return
      expiry.fire()
      if (leave !== undefined) time.at(time.nowMs + rollbackMs, leave)
      onEnd('failed')
    })
    function work(given: () => void): void {
      leave = given
      time.at(Math.max(time.nowMs, stallMs) + workMs * (0.75 + spread(begun++) / 2), () => {
        if (expiry.fired) return
        hasEnded = true
        given()
        onEnd('committed')
      })
    }
    semaphore.enter(expiry, options).then(work, () => {})
  }

  const results = scenario.callers.map(
    ({ timeoutMs, perSecond, count = 0, fromMs = 0, untilMs = durationMs }) => {
      const counts = { committed: 0, failed: 0 }
      let calls = 0
      function next(): void {
        if (time.nowMs >= untilMs) return
        calls += 1
        if (perSecond !== undefined) time.at(fromMs + (1_000 * calls) / perSecond, next)
        call(typeof timeoutMs === 'number' ? timeoutMs : timeoutMs(calls), (outcome) => {
          counts[outcome] += 1
          if (perSecond === undefined) next()
        })
      }
      for (let i = 0; i < Math.max(1, count); i++) time.at(fromMs, next)
      return counts
    },
  )
  await time.run()
  return results
}

/** A sequence that covers the range from 0 to 1 evenly, and is the same in each run. */
export function spread(index: number): number {
  return (index * 0.618_033_988_75) % 1
}

/** An `AbortSignal` would make the simulation ten times slower. */
class ManualExpiry implements Expiry {
  fired = false
  readonly reason = 'expired'
  #listener: (() => void) | undefined

  whenFired(listener: () => void): () => void {
    this.#listener = listener
    return () => {
      this.#listener = undefined
    }
  }

  fire(): void {
    this.fired = true
    this.#listener?.()
  }
}

/** Replaces the time that the semaphore reads, until it is disposed. */
class Timeline implements Disposable {
  nowMs = 0
  /** The events of each millisecond. */
  readonly #events: (() => void)[][] = []
  readonly #monotonic = systemClock.monotonic

  constructor() {
    systemClock.monotonic = () => this.nowMs
  }

  at(atMs: number, event: () => void): void {
    const ms = Math.round(atMs)
    this.#events[ms] ??= []
    this.#events[ms].push(event)
  }

  async run(): Promise<void> {
    for (; this.nowMs < this.#events.length; this.nowMs++)
      for (const event of this.#events[this.nowMs] ?? []) {
        event()
        for (let turn = 0; turn < 3; turn++) await undefined // lets an admitted caller begin
      }
  }

  [Symbol.dispose](): void {
    systemClock.monotonic = this.#monotonic
  }
}
