import { CLOCK_TOLERANCE_MS } from '../core/clock-tolerance.ts'
import { isHoldfastError } from '../core/errors.ts'
import { never } from './activity.ts'
import { AbortedError, type AttemptContext, type AttemptPhase, attemptOnce, phaseKeyName } from './attempt.ts'
import { describeThrown } from './errors.ts'
import { isFinal, isNotApplied, isUnavailable, type ResolvedPolicy, waitMs } from './policy.ts'
import { type CallRow, STAGE } from './rows.ts'
import type { SagaRun } from './run.ts'

export type Tried<T> =
  | { readonly kind: 'done'; readonly value: T }
  | {
      readonly kind: 'failed'
      readonly error: unknown
      /** An attempt may have had its effect. */
      readonly unknown: boolean
    }

export interface AttemptBounds {
  readonly policy: ResolvedPolicy
  readonly timeoutMs: number
  readonly signal: AbortSignal
}

/**
 * Attempts one phase of a call until it succeeds or fails permanently. A failure that is followed by a retry is recorded in the
 * call's row, so that the number of attempts and the time of the next one survive the process.
 */
export async function attempts<T>(
  run: SagaRun,
  given: CallRow,
  phase: AttemptPhase,
  { policy, timeoutMs, signal }: AttemptBounds,
  work: (context: AttemptContext) => T | Promise<T>,
): Promise<Tried<T>> {
  const { env } = run
  const { position, step } = given
  const caller = given.caller ?? run.identity
  const about = {
    saga: run.id,
    sagaName: run.row.name,
    caller,
    step,
    phase,
    key: `${caller}/${phaseKeyName(step, phase)}`,
  }
  let row = given
  const isForward = row.stage === STAGE.begun
  let unknown = isForward && row.outcome === 'failed'
  for (;;) {
    while (!signal.aborted && row.dueAtMs !== null && isPending(row.dueAtMs - env.nowMs(), policy))
      await run.wait(row.dueAtMs, `retry of ${phase} "${step}"`, signal).catch(() => {})
    await run.durable()
    if (!isForward && run.mustPark()) return never()
    if (signal.aborted) return { kind: 'failed', error: signal.reason, unknown }
    let error: unknown
    try {
      const context = { ...about, epoch: env.guard.epoch, attempt: row.attempts + 1 }
      const value = await attemptOnce(context, { timeoutMs, abandonMs: env.abandonMs, signal }, (attempt) => {
        const running = (async () => work(attempt))()
        if (isForward) run.keep(position, running)
        return running
      })
      if (run.over) return never()
      return { kind: 'done', value }
    } catch (thrown) {
      const isAborted = thrown instanceof AbortedError
      if (isForward && isAborted && thrown.running !== undefined) run.abandon(position, thrown.running)
      error = isAborted ? thrown.cause : thrown
      unknown ||= isAborted || !isNotApplied(error)
    }
    if (run.over || (await isSuperseded(run, error))) return never()
    const attempt = row.attempts + 1
    const failures = row.failures + (isUnavailable(error) ? 0 : 1)
    if (signal.aborted || failures >= policy.attemptsMax || isFinal(error, policy))
      return { kind: 'failed', error, unknown }
    if (!isForward)
      env.log.warn('could not compensate or confirm a step; retrying', { saga: run.id, step, phase, error })
    row = run.put({
      ...row,
      attempts: attempt,
      failures,
      dueAtMs: Math.ceil(env.nowMs() + waitMs(attempt, error, policy, env.store.clock)),
      // The code gets the error of a failed call on every replay, so its compensation must not replace it.
      error: !isForward && row.outcome === 'failed' ? row.error : JSON.stringify(describeThrown(error)),
      outcome: isForward ? (unknown ? 'failed' : null) : row.outcome,
    })
  }
}

/**
 * A participant has seen a newer epoch. Either another runner holds the partition now, or the store has lost its latest commits and
 * with them the newest epochs. In the second case the partition gets a higher epoch, and the saga is loaded again.
 */
async function isSuperseded(run: SagaRun, error: unknown): Promise<boolean> {
  if (!isHoldfastError(error, 'STALE_EPOCH') || error.details.current === undefined) return false
  // The work of a step may use other leases.
  if (error.details.presented !== run.env.guard.epoch) return false
  await run.persist('raise the epoch of a partition', () =>
    run.env.raiseEpoch(error.details.current as bigint),
  )
  run.lose(error)
  return true
}

/** A wait that is longer than the policy allows comes from a clock that was ahead. */
function isPending(leftMs: number, { capMs }: { readonly capMs: number }): boolean {
  return leftMs > 0 && leftMs <= capMs + CLOCK_TOLERANCE_MS
}
