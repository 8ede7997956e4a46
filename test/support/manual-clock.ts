import * as v from 'valibot'
import { seededRandom, seedOption } from '../../src/api/testing/seeded-random.ts'
import type { Clock } from '../../src/core/time/clock.ts'
import { checkArguments, show } from '../../src/core/validation/arguments.ts'
import { resolveOptions, valueThat } from '../../src/core/validation/option-schemas.ts'

/** A clock that advances only when a test moves it. */
export interface ManualClock extends Clock {
  /** The number of pending `sleep` calls. */
  readonly sleeping: number
  /**
   * Advances the wall and monotonic clocks by `ms`. Wakes the due `sleep` calls in order, and lets their
   * promise callbacks run. If a callback sleeps again, that sleep can also end within this call.
   */
  advance(ms: number): Promise<void>
  /** Moves only the wall clock, forwards or backwards, as a time server would. Does not affect sleeps. */
  jump(ms: number): void
}

interface Sleeper {
  readonly atMs: number
  readonly wake: () => void
}

const Options = v.object({
  nowMs: v.optional(valueThat<number>('a number', Number.isFinite), Date.UTC(2026, 0, 1)),
  seed: seedOption,
})

/**
 * Creates a manual clock with seeded random numbers.
 *
 * The clock controls back-off, polling and timestamps. It does not control lease expiry, which uses the
 * store's clock, or transaction timeouts, which use real timers.
 */
export function manualClock(options: { readonly nowMs?: number; readonly seed?: number } = {}): ManualClock {
  const { nowMs, seed } = resolveOptions('manualClock', Options, options)
  let wallMs = nowMs
  let elapsedMs = 0
  const sleepers = new Set<Sleeper>()

  return {
    get sleeping() {
      return sleepers.size
    },
    now: () => wallMs,
    monotonic: () => elapsedMs,
    random: seededRandom(seed),

    sleep: (ms, signal) =>
      new Promise<void>((resolve, reject) => {
        if (signal?.aborted) return reject(signal.reason)
        const onAbort = (): void => {
          sleepers.delete(sleeper)
          reject(signal?.reason)
        }
        const sleeper: Sleeper = {
          atMs: elapsedMs + Math.max(0, ms),
          wake: () => {
            signal?.removeEventListener('abort', onAbort)
            resolve()
          },
        }
        signal?.addEventListener('abort', onAbort, { once: true })
        sleepers.add(sleeper)
      }),

    async advance(ms) {
      checkArguments(
        'manualClock.advance',
        (Number.isFinite(ms) && ms >= 0) || `ms must be a number of milliseconds, 0 or more, got ${show(ms)}`,
      )
      const endMs = elapsedMs + ms
      for (let next = earliest(endMs); next !== undefined; next = earliest(endMs)) {
        moveTo(next.atMs)
        sleepers.delete(next)
        next.wake()
        await flushMicrotasks()
      }
      moveTo(endMs)
      await flushMicrotasks()
    },

    jump: (ms) => {
      checkArguments('manualClock.jump', Number.isFinite(ms) || `ms must be a number, got ${show(ms)}`)
      wallMs += ms
    },
  }

  function earliest(endMs: number): Sleeper | undefined {
    let first: Sleeper | undefined
    for (const s of sleepers) if (s.atMs <= endMs && (first === undefined || s.atMs < first.atMs)) first = s
    return first
  }

  function moveTo(atMs: number): void {
    if (atMs <= elapsedMs) return
    wallMs += atMs - elapsedMs
    elapsedMs = atMs
  }
}

/** Waits until all queued promise callbacks have run. */
function flushMicrotasks(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}
