import { errorJson } from '../../../core/error-record.ts'
import { isHoldfastError } from '../../../core/errors/errors.ts'
import { CLOCK_TOLERANCE_MS } from '../../../core/time/clock-tolerance.ts'
import {
  isFinal,
  isNotApplied,
  isUnavailable,
  type ResolvedPolicy,
  waitTimeoutMs,
} from '../attempts/retry-policy.ts'
import {
  AbortedError,
  type AttemptContext,
  type AttemptPhase,
  attemptOnce,
  idempotencyKey,
} from '../attempts/single-attempt.ts'
import { type CallRow, STAGE } from '../journal/rows.ts'
import { never } from './active-calls.ts'
import { retryStatement } from './retry-statement.ts'
import type { SagaRun } from './saga-run.ts'

export type RetryLoopResult<T> =
  | { readonly kind: 'done'; readonly value: T }
  | {
      readonly kind: 'failed'
      readonly error: unknown
      /** True if any of the attempts may have taken effect. */
      readonly unknown: boolean
    }

interface RetryLimits {
  readonly policy: ResolvedPolicy
  readonly timeoutMs: number
  readonly signal: AbortSignal
}

/**
 * Retries one phase of a call until it succeeds or fails permanently. Before each retry, the failure is
 * recorded in the call's row, so that the attempt count and the retry time survive a crash.
 */
export async function attemptWithRetries<T>(
  run: SagaRun,
  given: CallRow,
  phase: AttemptPhase,
  { policy, timeoutMs, signal }: RetryLimits,
  work: (context: AttemptContext) => T | Promise<T>,
): Promise<RetryLoopResult<T>> {
  const { env } = run
  const { step } = given
  const caller = given.caller ?? run.identity
  const about = {
    saga: run.id,
    sagaName: run.row.name,
    caller,
    step,
    phase,
    key: idempotencyKey(caller, step, phase),
  }
  let row = given
  const rules = row.stage === STAGE.begun ? stepRules(run, row) : compensationRules(run, row, phase)
  let unknown = rules.startsUnknown
  for (;;) {
    while (!signal.aborted && row.dueAtMs !== null && isPending(row.dueAtMs - env.nowMs(), policy))
      await run.wait(row.dueAtMs, `retry of ${phase} "${step}"`, signal).catch(() => {})
    await run.durable()
    if (rules.parkIfYielding()) return never()
    if (signal.aborted) return { kind: 'failed', error: signal.reason, unknown }
    let error: unknown
    let running!: Promise<T>
    try {
      const context = { ...about, epoch: env.guard.epoch, attempt: row.attempts + 1 }
      const value = await attemptOnce(
        context,
        { timeoutMs, abandonTimeoutMs: env.abandonTimeoutMs, signal, run },
        (attempt) => {
          running = (async () => work(attempt))()
          rules.track(running)
          return running
        },
      )
      if (run.over) return never()
      return { kind: 'done', value }
    } catch (thrown) {
      const failure = failureOf(thrown)
      if (failure.isRunning) rules.abandon(running)
      error = failure.error
      unknown ||= failure.unknown
    }
    if (run.over || (await isSuperseded(run, error))) return never()
    const attempt = row.attempts + 1
    const failures = row.failures + (isUnavailable(error) ? 0 : 1)
    if (signal.aborted || failures >= policy.maxAttempts || isFinal(error, policy))
      return { kind: 'failed', error, unknown }
    rules.reportRetry(error)
    row = run.put({
      ...row,
      attempts: attempt,
      failures,
      dueAtMs: Math.ceil(env.nowMs() + waitTimeoutMs(attempt, error, policy, env.store.clock)),
      ...rules.failureColumns(row, error, unknown),
    })
  }
}

/** The differences between retrying a step and retrying its compensation or confirmation. */
interface RetryRules {
  /** True if an attempt of an earlier run may have taken effect. */
  readonly startsUnknown: boolean
  /** Returns true if the saga has parked, so that no attempt may start. */
  parkIfYielding(): boolean
  track(running: Promise<unknown>): void
  /** Called if the attempt was aborted but has not ended. */
  abandon(running: Promise<unknown>): void
  reportRetry(error: unknown): void
  failureColumns(row: CallRow, error: unknown, unknown: boolean): Pick<CallRow, 'error' | 'outcome'>
}

function stepRules(run: SagaRun, row: CallRow): RetryRules {
  return {
    startsUnknown: row.outcome === 'failed',
    parkIfYielding: () => false,
    track: (running) => run.attempts.track(row, running),
    abandon: (running) => run.abandon(row, running),
    reportRetry() {},
    failureColumns: (_row, error, unknown) => ({
      error: errorJson(error),
      outcome: unknown ? 'failed' : null,
    }),
  }
}

/** These rules also apply to confirmations. */
function compensationRules(run: SagaRun, { step }: CallRow, phase: AttemptPhase): RetryRules {
  return {
    startsUnknown: false,
    parkIfYielding: () => run.parkIfYielding(),
    track() {},
    abandon() {},
    reportRetry(error) {
      run.env.log.warn('could not compensate or confirm a step; retrying', {
        saga: run.id,
        step,
        phase,
        error,
      })
    },
    failureColumns: (row, error) => ({
      // Keep the call's original error if its compensation fails. Every replay must throw the same error.
      error: row.outcome === 'failed' ? row.error : errorJson(error),
      outcome: row.outcome,
    }),
  }
}

function failureOf(thrown: unknown): { error: unknown; unknown: boolean; isRunning?: boolean } {
  if (thrown instanceof AbortedError)
    return { error: thrown.cause, unknown: true, isRunning: thrown.isRunning }
  return { error: thrown, unknown: !isNotApplied(thrown) }
}

/**
 * Ends the run and returns true if a participant has seen a newer epoch. Usually another runner has taken
 * over the partition. But the store might also have lost commits and returned to an older epoch. To recover
 * from that loss, this function raises the partition's epoch.
 */
async function isSuperseded(run: SagaRun, error: unknown): Promise<boolean> {
  if (!isHoldfastError(error, 'STALE_EPOCH') || error.details.current === undefined) return false
  // Ignore errors about other leases. The step's own code might use a lease too.
  if (error.details.presented !== run.env.guard.epoch) return false
  await retryStatement(run, 'raise the epoch of a partition', () =>
    run.env.raiseEpoch(error.details.current as bigint),
  )
  run.lose(error)
  return true
}

/**
 * True if the retry must still wait. Ignores a delay far above `maxDelayMs`, which indicates a clock jump.
 */
function isPending(leftMs: number, { maxDelayMs }: { readonly maxDelayMs: number }): boolean {
  return leftMs > 0 && leftMs <= maxDelayMs + CLOCK_TOLERANCE_MS
}
