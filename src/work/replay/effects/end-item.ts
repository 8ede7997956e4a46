/** Gives an item its result: compensates or confirms its calls, and writes its final state. */
import { isRefusal, recordError } from '../../../core/error-record.ts'
import { isHoldfastError } from '../../../core/errors/errors.ts'
import { isError } from '../../../core/errors/thrown.ts'
import type { Reason } from '../../rows/rows.ts'
import { encodeWorkResult } from '../../rows/value.ts'
import { refuseSkippedCleanup, withCallsNotRun } from '../calls-not-run.ts'
import type { CompensationCause } from '../cancellation.ts'
import { compensateRun, compensateUnknownCalls, confirmAll } from '../compensate.ts'
import { endingAfterError, type ItemEnding } from '../ending.ts'
import type { WorkRun } from '../work-run.ts'

export function endItem(run: WorkRun, ending: ItemEnding): Promise<void> {
  switch (ending.kind) {
    case 'complete':
      return complete(run, ending.output)
    case 'fail':
      return compensateAndEnd(run, { kind: 'failed', error: reasonOf(run, ending.error) })
    case 'compensate':
      return compensateAndEnd(run, ending.cause)
    case 'stuck':
      run.stuck(ending.error, undefined)
      return Promise.resolve()
  }
}

async function complete(run: WorkRun, returned: unknown): Promise<void> {
  const output = encodeOutput(run, returned)
  if ('error' in output) return endItem(run, endingAfterError(output.error, run.cancellation.pivotPassed))
  if (!(await compensateUnknownCalls(run)) || refuseSkippedCleanup(run)) return
  if (!(await confirmAll(run))) return
  await run.end({ state: 'completed', output: output.text, reason: null })
}

const CAUSES_MAX = 10

/**
 * Returns the record of the error that has ended the code. It includes the position of the call that has
 * thrown this error or one of its causes. An operator's retry continues at that call.
 */
function reasonOf({ sagaCalls, env }: WorkRun, thrown: unknown): Reason {
  // A schedule's function runs as a step, but that is an internal detail. So report the function's own error
  // instead of the SAGA_STEP_FAILED that wraps it.
  const isWrapped = env.definition.kind === 'schedule' && isHoldfastError(thrown, 'SAGA_STEP_FAILED')
  const record = recordError(isWrapped ? thrown.cause : thrown)
  for (let error = thrown, depth = 0; isError(error) && depth < CAUSES_MAX; depth++) {
    const position = sagaCalls.thrownBy.get(error)
    if (position !== undefined) return { ...record, position }
    error = error instanceof AggregateError ? error.errors[0] : error.cause
  }
  return record
}

function encodeOutput(
  { id, env }: WorkRun,
  output: unknown,
): { readonly text: string | null } | { readonly error: unknown } {
  try {
    return { text: encodeWorkResult(`output of ${env.definition.kind} "${id}"`, output) }
  } catch (error) {
    return { error }
  }
}

export async function compensateAndEnd(run: WorkRun, cause: CompensationCause): Promise<void> {
  if ((await compensateRun(run, cause)) && !refuseSkippedCleanup(run)) await endCompensated(run, cause)
}

export function endCompensated(run: WorkRun, { kind, error: cause }: CompensationCause): Promise<void> {
  const error = withCallsNotRun(run, cause)
  // A refusal is an expected outcome. Store it without `group`, so that the column `cause` stays null and the item is
  // not listed among the failures.
  const { group: _, ...quiet } = error
  return run.end({
    state: kind === 'cancelled' ? 'cancelled' : 'failed',
    output: null,
    reason: JSON.stringify(isRefusal(error) ? quiet : error),
  })
}
