/**
 * Reports the calls that a saga's code has made after its abort, such as a call in a `finally` after a
 * cancellation. Such a call does not run, because it looks the same as a call in a `catch` that has swallowed
 * the abort and carries on. The skipped call is reported in the log, in the operator's timeline and in the
 * saga's error.
 */
import { markerRow, type Reason } from '../rows/rows.ts'
import type { WorkRun } from './work-run.ts'

const PATH = '#not-run/'
const NAMED_MAX = 20

export const NOT_RUN_ADVICE = 'to clean up, use the compensate option of the earlier step'

export function noteNotRun(run: WorkRun, step: string): void {
  const position = `${PATH}${step}`
  if (run.env.dry || run.calls.get(position) !== undefined || namesIn(run).length >= NAMED_MAX) return
  run.env.log.warn(
    `a call did not run, because its saga or branch had been aborted or had finished; ${NOT_RUN_ADVICE}`,
    {
      ...run.logFields,
      step,
    },
  )
  run.put({ ...markerRow('not-run', null, run.calls.nextOrder(), run.env.nowMs()), position })
}

/** Returns the name of the call that a row of the kind `not-run` records. */
export function nameOfNotRun({ position }: { readonly position: string }): string {
  return position.slice(PATH.length)
}

export function withCallsNotRun<Error extends Pick<Reason, 'message' | 'headline'>>(
  run: WorkRun,
  error: Error,
): Error {
  const names = namesIn(run)
  if (names.length === 0) return error
  const note = `; "${names.join('", "')}" came after the abort and did not run: ${NOT_RUN_ADVICE}`
  return { ...error, message: error.message + note, headline: error.headline + note }
}

function namesIn({ calls }: WorkRun): string[] {
  return [...calls].filter(({ kind }) => kind === 'not-run').map(nameOfNotRun)
}
