import { hasKind, writesRows } from '../../sql/analyze.ts'
import { toPlainValue } from '../oracle/plain-value.ts'
import { httpStatusOf } from '../refusal.ts'
import type { TaskActivity } from '../report/report.ts'
import type { Run } from '../scheduler/run-record.ts'
import type { Step } from '../scheduler/task.ts'

export function activityOf(
  names: readonly string[],
  { steps, results, outside, refusals, leftStates }: Run,
): TaskActivity[] {
  return results.map((result, index) => {
    const task = names[index] as string
    const own = steps.filter((step) => step.task === task)
    const written = own.filter(
      (step) =>
        step.kind === 'statement' &&
        step.error === undefined &&
        [...(step.with?.ahead ?? []), step].some(({ text }) => writesRows(text)),
    )
    return {
      task,
      steps: own.filter(({ kind }) => kind === 'statement' || kind === 'yield').length,
      rowsWritten: written.reduce((sum, { result: answer }) => sum + (answer?.rowCount ?? 0), 0),
      returned: 'value' in result ? (JSON.stringify(toPlainValue(result.value)) ?? 'nothing') : undefined,
      error: 'error' in result ? errorText(result.error) : undefined,
      caught: 'value' in result ? caughtBy(own, result.value, refusals[index]) : undefined,
      outside: outside[index] ?? [],
      leftStates: [...new Set(leftStates[index]?.map(({ state }) => state))],
    }
  })
}

/**
 * Detects a task that failed without throwing, for example by returning status 500. Ignores caught refusals
 * such as a unique violation, because an idempotent insert expects them.
 */
function caughtBy(steps: readonly Step[], value: unknown, refusal: unknown): string | undefined {
  const last = steps.findLast(
    (step) => step.kind === 'statement' && !hasKind(step, 'rollback', 'rollback to'),
  )
  if (last?.error !== undefined && refusal === undefined) return last.error
  const status = httpStatusOf(toPlainValue(value)) ?? 0
  return status >= 400 ? `it returned status ${status}` : undefined
}

export function errorText(error: unknown): string | undefined {
  return error instanceof Error ? error.message : undefined
}
