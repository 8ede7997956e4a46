/**
 * Reports the calls that a saga's code has made after its abort, such as a call in a `finally` after a
 * cancellation. Such a call does not run, because it looks the same as a call in a `catch` that has swallowed
 * the abort and carries on. The skipped call is reported in the log, in the operator's timeline and in the
 * saga's error.
 *
 * If it may have been meant to undo an earlier call that has no compensation, the saga becomes stuck instead of
 * ending, because it would otherwise claim that nothing is left in effect.
 */
import { HoldfastError } from '../../core/errors/errors.ts'
import { type CallKind, type CallRow, markerRow, type Reason, STAGE } from '../rows/rows.ts'
import { isGivenUp } from './open-calls.ts'
import type { MadeCall } from './saga-calls.ts'
import type { WorkRun } from './work-run.ts'

const PATH = '#not-run/'
const NAMED_MAX = 20

export const NOT_RUN_ADVICE = 'to clean up, use the compensate option of the earlier step'

/** Records that the code's latest call does not run. */
export function noteNotRun(run: WorkRun, path: string, name: string): void {
  const step = `${path}${name}`
  const position = `${PATH}${step}`
  const { skippedCleanup } = run.sagaCalls
  if (skippedCleanup.length < NAMED_MAX && mayBeCleanup(run)) skippedCleanup.push({ step, path })
  if (run.calls.get(position) !== undefined || namesIn(run).length >= NAMED_MAX) return
  run.env.log.warn(
    `a call did not run, because its saga or branch had been aborted or had finished; ${NOT_RUN_ADVICE}`,
    {
      ...run.logFields,
      step,
    },
  )
  run.put({ ...markerRow('not-run', null, run.calls.nextOrder(), run.env.nowMs()), position })
}

/** False if the latest call is recognizably the saga's way forward. */
function mayBeCleanup({ sagaCalls: { made, code } }: WorkRun): boolean {
  const call = made.at(-1) as MadeCall
  const earlier = made.slice(0, -1).filter(({ path }) => path === call.path)
  if (call.method === 'sleep' || call.method === 'receive') return false
  if (/\bfinally\b/.test(String(code))) return true
  if (earlier.some((other) => isRepeatOf(call, other))) return false
  // A `catch` around a receive with a timeout is there for that timeout.
  const aborted = earlier.at(-1)
  return aborted?.method !== 'receive' || Object(aborted.given[1]).timeoutMs === undefined
}

/** True for the next round of a loop: it has the same function, and its name begins with the same word. */
function isRepeatOf(call: MadeCall, other: MadeCall): boolean {
  const wordOf = ({ given }: MadeCall) => /^\p{L}*/u.exec(String(given[0]))?.[0]
  const sourceOf = ({ given }: MadeCall) => String(given.find((value) => typeof value === 'function'))
  return call.method === other.method && wordOf(call) === wordOf(other) && sourceOf(call) === sourceOf(other)
}

const EFFECTS: ReadonlySet<CallKind> = new Set([
  'step',
  'transaction',
  'two-phase',
  'http',
  'thrift',
  'message',
])

/** Call it before the saga ends, after its compensations. Makes it stuck if cleanup is missing, and then returns true. */
export function refuseSkippedCleanup(run: WorkRun): boolean {
  // A call that was aborted may have taken effect too. If the code has received a failure, it has dealt with that call.
  const isInEffect = ({ kind, stage, outcome, deliveryOrder }: CallRow): boolean =>
    EFFECTS.has(kind) &&
    stage === STAGE.settled &&
    (outcome === 'done' || (outcome === 'failed' && deliveryOrder === 0))
  for (const { step, path } of run.sagaCalls.skippedCleanup) {
    const left = [...run.calls].filter((row) => row.position.startsWith(path) && isInEffect(row))
    if (left.length === 0 || isGivenUp(run, step)) continue
    const details = { call: step, uncompensated: left.slice(-NAMED_MAX).map((row) => row.step) }
    run.stuck(new HoldfastError('SAGA_CLEANUP_SKIPPED', details), { openCalls: [step] })
    return true
  }
  return false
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
