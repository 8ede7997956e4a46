/**
 * A job's `onFailure` runs as the compensation of the decision to compensate. It therefore gets all that compensations
 * have: it begins only after the failure is durable, survives crashes, is retried, and can be skipped by an operator.
 * As a further step, it would not run after a time-out, and a retry would have to ask about its effect.
 */
import { restoreError } from '../../core/error-record.ts'
import { decodeResult } from '../../core/validation/codec.ts'
import { COMPENSATION_RETRY } from '../attempts/retry-policy.ts'
import type { CompensationCause } from '../replay/cancellation.ts'
import type { WorkRun } from '../replay/work-run.ts'
import { readRefusedStart } from '../rows/refused-start.ts'
import { runJobAttempt } from './job-attempt.ts'

const TIMEOUT_MS = 900_000

export function registerFailureCallback(run: WorkRun): void {
  const { code } = run.env.definition
  const onFailure = typeof code === 'function' ? undefined : code.onFailure
  // The callback relies on its input's schema.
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
        onFailure(restoreError(error), Object.assign(context, { input: decodeResult(run.row.input) })),
      )
      return undefined
    },
  })
}
