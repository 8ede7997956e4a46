import { orAbort, throwIfAborted } from '../core/abort.ts'
import { backoffMs } from '../core/backoff.ts'
import { HoldfastError, isHoldfastError } from '../core/errors.ts'
import { failpoint } from '../core/failpoint.ts'
import { within } from '../core/timer.ts'
import { Wakeup } from '../core/wakeup.ts'
import type { Contact } from './contact.ts'
import type { Grant, LockAnswer, LockRequest } from './engine.ts'
import { lastingError } from './errors.ts'
import type { HeldLock } from './held-lock.ts'
import { KeptLock, type LockKeeper } from './renewal.ts'
import { ANSWER_MS, withdraw } from './withdraw.ts'

/** The minimum time to wait for a reply, even if `waitMs` ends sooner. */
const ANSWER_LEAST_MS = 1_000

export interface LockWait {
  readonly waitMs: number
  readonly signal: AbortSignal | undefined
  readonly contact?: Contact | undefined
}

/**
 * Requests the lock until it is granted or `waitMs` has passed. With `waitMs` 0, sends only one request.
 *
 * The first request joins the queue. It is repeated after a wake-up, after an error, and when an earlier
 * entry may have expired. Repeating is safe, because the engine recognizes the holder and keeps its position.
 *
 * Returns undefined if the lock was not free in time. An unsuccessful call withdraws its entry, which would
 * otherwise block later requests until it expires.
 * @throws LOCK_ENGINE_UNAVAILABLE, LOCK_QUEUE_FULL, errors that a retry cannot fix, the signal's reason
 */
export async function take(
  keeper: LockKeeper,
  request: LockRequest,
  { waitMs, signal, contact }: LockWait,
): Promise<HeldLock | undefined> {
  throwIfAborted(signal)
  const { engine, log, tenures } = keeper
  const { clock } = engine
  const how = { wait: waitMs > 0 }
  const endMs = clock.monotonic() + waitMs
  const bell = new Wakeup()
  let handed: Grant | undefined
  let unwatch: (() => void) | undefined
  let failure: unknown
  let failures = 0
  let asking: Promise<LockAnswer> | undefined
  try {
    for (;;) {
      let pauseMs: number
      try {
        let answer: LockAnswer
        if (handed !== undefined) {
          answer = { kind: 'held', ...handed }
          handed = undefined
        } else {
          const leftMs = how.wait ? Math.max(endMs - clock.monotonic(), ANSWER_LEAST_MS) : ANSWER_MS
          asking = engine.ask(request, how)
          // No wake-up is missed, because the reply cannot arrive within this tick.
          if (how.wait) {
            unwatch ??= engine.watch(request, (grant) => {
              handed = grant ?? handed
              bell.ring()
            })
          }
          answer = await orAbort(within(clock, Math.min(ANSWER_MS, leftMs), asking), signal)
          asking = undefined
        }
        failure = undefined
        failures = 0
        if (answer.kind !== 'full') contact?.succeeded()
        const paused = failpoint('lock.asked')
        if (paused !== undefined) await paused
        if (answer.kind === 'held') {
          if (signal?.aborted) break
          const lock = new KeptLock(keeper, request, answer, contact)
          if (tenures.watch(lock)) return lock
          pauseMs = 0 // The grant arrived after its deadline.
        } else if (answer.kind === 'refused') return undefined
        else if (answer.kind === 'full')
          throw new HoldfastError('LOCK_QUEUE_FULL', { name: request.name, entriesMax: answer.entriesMax })
        // Repeating the request also renews the waiter's entry.
        else pauseMs = Math.max(1, Math.min(answer.lookInMs, request.ttlMs / 3))
      } catch (error) {
        if (signal?.aborted) break
        if (isHoldfastError(error, 'LOCK_QUEUE_FULL')) throw error
        failure = error
        if (lastingError(engine, error) !== undefined) break
        failures += 1
        pauseMs = backoffMs(failures, { baseMs: 20, capMs: request.ttlMs / 4 }, clock)
        if (contact !== undefined) contact.failed(error)
        else if (failures === 1) log.warn('could not request a lock; retrying', { lock: request.name, error })
      }
      const leftMs = endMs - clock.monotonic()
      if (leftMs <= 0 || signal?.aborted) break
      await bell.wait(Math.min(pauseMs, leftMs), signal)
      if (signal?.aborted) break
    }
  } finally {
    unwatch?.()
  }
  return withdraw(engine, request, { failure, asking, signal })
}
