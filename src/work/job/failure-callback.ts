/**
 * Runs a job's `onFailure` as a compensation. When a job fails, the journal records that in the row
 * `#compensate`, and `onFailure` is registered as the compensation of that row. Like any compensation, it
 * begins only after the failure is durable, survives crashes, is retried, and can be skipped by an operator.
 *
 * Running `onFailure` as an ordinary step was rejected: a step would not run after the job has timed out, and
 * an operator who retries the job would have to confirm that the step may be repeated.
 */

import { restoreError } from '../../core/error-record.ts'
import { decodeResult } from '../../core/validation/codec.ts'
import { copyData } from '../../core/validation/copy-data.ts'
import { COMPENSATION_RETRY } from '../attempts/retry-policy.ts'
import type { CompensationCause } from '../replay/cancellation.ts'
import type { WorkRun } from '../replay/work-run.ts'
import { readRefusedStart } from '../rows/refused-start.ts'
import { runJobAttempt } from './job-attempt.ts'

const TIMEOUT_MS = 900_000

export function registerFailureCallback(run: WorkRun): void {
  const { code } = run.env.definition
  const onFailure = typeof code === 'function' ? undefined : code.onFailure
  // If the definition has rejected a start request from SQL or Python, the job has no valid input, so
  // `onFailure` does not run.
  if (onFailure === undefined || readRefusedStart(run.row.input) !== undefined) return
  run.replay.reversals.set('#compensate', {
    policy: COMPENSATION_RETRY,
    timeoutMs: TIMEOUT_MS,
    compensateLater: false,
    lacksBarrier: false,
    phase: 'compensate',
    prepare: async () => run.cancellation.cause?.kind === 'failed' && { result: undefined },
    async compensate(attempt, _result, row) {
      const { error } = run.cancellation.cause as CompensationCause
      await runJobAttempt(run, row, attempt, (context) =>
        onFailure(
          restoreError(copyData(error)),
          Object.assign(context, { input: decodeResult(run.row.input) }),
        ),
      )
      return undefined
    },
  })
}
