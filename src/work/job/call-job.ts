import { isHoldfastError } from '../../core/errors/errors.ts'
import { decodeResult } from '../../core/validation/codec.ts'
import type { JobWork } from '../definition/job-context.ts'
import type { BranchPosition } from '../replay/branch-position.ts'
import { PLAIN_DEFAULTS, perform } from '../replay/perform.ts'
import { JOB_CALL } from '../rows/rows.ts'
import { runJobAttempt } from './job-attempt.ts'

/** Runs a job as one plain step, and throws the error of its last attempt. */
export async function callJob(branch: BranchPosition, { work, timeoutMs, retry }: JobWork): Promise<unknown> {
  const { run } = branch
  try {
    return await branch.begin(JOB_CALL.kind, JOB_CALL.step, (call) =>
      perform(branch, call, {
        hash: null,
        doPolicy: retry,
        timeoutMs,
        // Each attempt gets its own copy of the input. Otherwise a retry would see the changes that a failed
        // attempt made to it, such as removed array elements.
        attempt: (attempt, row) =>
          runJobAttempt(run, row, attempt, (context) => work(decodeResult(run.row.input), context)),
        compensate: undefined,
        policy: PLAIN_DEFAULTS.compensateRetry,
        compensateLater: false,
        lacksBarrier: true,
      }),
    )
  } catch (error) {
    throw isHoldfastError(error, 'SAGA_STEP_FAILED') ? error.cause : error
  }
}
