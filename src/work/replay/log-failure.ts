/**
 * Logs the failed attempts of jobs, steps and compensations. A call's first failure is a warning, so that a bug
 * shows at once. So is each new kind of error, because an outage could otherwise hide the bug behind it. Repeats
 * are logged at the level `debug`.
 */
import { isRefusal, recordError } from '../../core/error-record.ts'
import { needsNewCode } from '../attempts/retry-policy.ts'
import type { AttemptPhase } from '../attempts/single-attempt.ts'
import { hasFailedAlike } from '../rows/failed-attempts.ts'
import { type CallRow, STAGE } from '../rows/rows.ts'
import type { WorkRun } from './work-run.ts'

interface Failure {
  /** The call's row from before the attempt. */
  readonly row: CallRow
  readonly phase: AttemptPhase
  readonly error: unknown
  readonly isRetried?: boolean
}

/** Logs an attempt that will be retried. `counts` says whether it counts towards `maxAttempts`. */
export function logRetry(run: WorkRun, attempt: Failure, counts: boolean): void {
  const failure = { ...attempt, isRetried: true }
  const isForward = failure.row.stage === STAGE.begun
  if (run.isJob) log(run, isForward ? 'job failed; retrying' : 'onFailure of a job failed; retrying', failure)
  else if (!isForward) log(run, 'could not compensate or confirm a step; retrying', failure)
  else if (counts) log(run, 'step failed; retrying', failure)
  // These retries have no limit, so no final error would remind the operator of them.
  else run.env.log.warn('could not run a step; retrying without counting the attempt', fieldsOf(run, failure))
}

/**
 * Logs the last attempt of a step, because the saga may catch its error. A job logs its own failure when it
 * ends, but its `onFailure` can delay that for hours.
 */
export function logLastAttempt(run: WorkRun, failure: Failure): void {
  const { row, error } = failure
  if (row.stage !== STAGE.begun || isRefusal(recordError(error)) || needsNewCode.has(error as object)) return
  if (!run.isJob) log(run, 'step failed', failure)
  else if (run.replay.reversals.get(row.position)?.compensate)
    log(run, 'job failed; running onFailure', failure)
}

function log(run: WorkRun, message: string, failure: Failure): void {
  const { row, phase, error } = failure
  const isRepeat = row.attempts > 0 && hasFailedAlike(row.failedAttempts, phase, recordError(error))
  run.env.log[isRepeat ? 'debug' : 'warn'](message, fieldsOf(run, failure))
}

function fieldsOf(run: WorkRun, { row, phase, error, isRetried }: Failure) {
  const step = !run.isJob && { step: row.step, phase }
  return { ...run.logFields, ...step, attempt: row.attempts + 1, error, isRetried }
}
