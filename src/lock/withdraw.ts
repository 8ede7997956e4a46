import { backoffMs } from '../core/backoff.ts'
import { HoldfastError } from '../core/errors.ts'
import { within } from '../core/timer.ts'
import type { LockEngine, LockRequest } from './engine.ts'
import { nonRetryableError } from './errors.ts'

/** The time limit of one request to the engine. */
export const LOCK_REPLY_TIMEOUT_MS = 5_000
/** How long a failed `acquire` waits for the removal of its entry before it reports the outcome `unknown`. */
const WITHDRAW_MS = 2_000

/** The state of an `acquire` that ended without the lock. */
interface UnfinishedAcquire {
  /** The error of the last request, if it failed. */
  readonly failure: unknown
  /** The request that may still be in flight. */
  readonly inFlight: Promise<unknown> | undefined
  readonly signal: AbortSignal | undefined
}

/**
 * Removes the entry of an `acquire` that did not get the lock. Returns undefined if `waitMs` passed without
 * an error.
 * @throws the signal's reason, or an error that a retry cannot fix
 * @throws LOCK_ENGINE_UNAVAILABLE, with outcome `not-applied` if the entry was removed and otherwise
 *   `unknown`
 */
export async function withdraw(
  engine: LockEngine,
  request: LockRequest,
  unfinished: UnfinishedAcquire,
): Promise<undefined> {
  const { failure, inFlight, signal } = unfinished
  const cause = signal?.aborted ? signal.reason : failure
  const details = { action: 'acquire', name: request.name } as const
  const nonRetryable = failure === undefined ? undefined : nonRetryableError(engine, failure)
  try {
    await within(engine.clock, WITHDRAW_MS, remove(engine, request, inFlight))
  } catch (error) {
    throw nonRetryable ?? new HoldfastError('LOCK_ENGINE_UNAVAILABLE', details, { cause: cause ?? error })
  }
  if (signal?.aborted) throw signal.reason
  if (failure !== undefined)
    throw (
      nonRetryable ?? new HoldfastError('LOCK_ENGINE_UNAVAILABLE', details, { cause, outcome: 'not-applied' })
    )
  return undefined
}

/**
 * Removes the request's entry from the queue. After an error, retries for up to `ttlMs`, even if the caller
 * is no longer waiting. A request that is still in flight could add the entry again, so the removal is
 * repeated after that request has ended.
 */
async function remove(
  engine: LockEngine,
  request: LockRequest,
  inFlight: Promise<unknown> | undefined,
): Promise<void> {
  const { clock } = engine
  const endMs = clock.monotonic() + request.ttlMs
  let open = inFlight
  for (let failures = 1; ; failures++) {
    try {
      await within(clock, LOCK_REPLY_TIMEOUT_MS, engine.release(request))
      if (open === undefined) return
      await within(clock, request.ttlMs, open).catch(() => {})
      open = undefined
    } catch (error) {
      if (clock.monotonic() >= endMs || nonRetryableError(engine, error) !== undefined) throw error
      await clock.sleep(backoffMs(failures, { baseMs: 20, capMs: 1_000 }, clock))
    }
  }
}
