import { HoldfastError } from '../../core/errors/errors.ts'
import { backoffMs } from '../../core/time/backoff.ts'
import { within } from '../../core/time/timer.ts'
import type { LockEngine, LockRequest } from './engine.ts'
import { nonRetryableError } from './errors.ts'

/** The timeout of one request to the engine. */
export const LOCK_REPLY_TIMEOUT_MS = 5_000
/** The timeout for removing the queue entry of a failed `acquire`. */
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
 * Removes the queue entry of an unsuccessful `acquire`. Returns normally only if the wait timed out.
 * @throws the signal's reason, or an error that a retry cannot fix
 * @throws LOCK_ENGINE_UNAVAILABLE, with outcome `unknown` if the entry could not be removed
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
 * Removes the request's entry from the queue, with retries for up to `ttlMs`. Repeats the removal after
 * `inFlight` has settled, because that request could add the entry again.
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
      await clock.sleep(backoffMs(failures, { initialDelayMs: 20, maxDelayMs: 1_000 }, clock))
    }
  }
}
