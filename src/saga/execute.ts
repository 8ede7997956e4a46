import { setImmediate as nextTurn } from 'node:timers/promises'
import { HoldfastError } from '../core/errors.ts'
import { failpoint } from '../core/failpoint.ts'
import type { BranchPosition } from './calls/place.ts'
import { compensate, compensated, confirmAll } from './compensate.ts'
import { describeThrown } from './errors.ts'
import { STAGE } from './rows.ts'
import type { Cause, SagaRun } from './run.ts'
import { encodeSagaValue } from './value.ts'

/** After so many crashes in a row without progress, an operator has to decide about the saga. */
const CRASHES_MAX = 6

type Settled =
  | { readonly kind: 'returned'; readonly output: unknown }
  | { readonly kind: 'threw'; readonly error: unknown }

/** Runs the saga's code, then completes or compensates the saga. Never rejects. */
export async function executeSaga(
  run: SagaRun,
  root: BranchPosition,
  code: () => Promise<unknown>,
): Promise<void> {
  run.enter()
  try {
    if (!run.env.dry && !prepare(run)) return
    const ended = await runCode(run, code)
    root.close('ended')
    await finish(run, ended)
  } catch (error) {
    if (run.over) return
    run.stuck(error, undefined)
  }
}

/** Returns false if the code must not run. */
function prepare(run: SagaRun): boolean {
  const { crashes, cancel, deadlineAtMs } = run.row
  if (crashes >= CRASHES_MAX) {
    const died = `its runner died, or lost its lease, ${crashes} times in a row while the saga ran`
    run.stuck(new Error(died), undefined)
    return false
  }
  const { compensation } = run
  if (compensation !== undefined)
    run.stopSteps(new HoldfastError('SAGA_CANCELLED', { sagaId: run.id, reason: compensation.error.message }))
  else {
    if (cancel) run.cancel('it was cancelled')
    if (deadlineAtMs !== null) run.armDeadline(deadlineAtMs)
  }
  const isUntouched = [...run.calls].length === 0
  if (run.compensation === undefined || !isUntouched) return true
  void endCompensated(run, run.compensation)
  return false
}

async function runCode(run: SagaRun, code: () => Promise<unknown>): Promise<Settled> {
  const running = (async (): Promise<Settled> => {
    try {
      return { kind: 'returned', output: await code() }
    } catch (error) {
      return { kind: 'threw', error }
    }
  })()
  const { abort } = run
  let timer: NodeJS.Timeout | undefined
  let giveUp!: () => void
  const abandoned = new Promise<Settled>((resolve) => {
    giveUp = () => {
      timer = setTimeout(() => resolve({ kind: 'threw', error: abort.reason }), run.env.abandonMs * 2)
    }
    if (abort.aborted) giveUp()
    else abort.addEventListener('abort', giveUp, { once: true })
  })
  try {
    return await run.pause(Promise.race([running, abandoned]))
  } finally {
    abort.removeEventListener('abort', giveUp)
    clearTimeout(timer)
  }
}

async function finish(run: SagaRun, ended: Settled): Promise<void> {
  if (run.over) return
  // Calls that the code does not await end first. Those that only wait are aborted then.
  if (ended.kind === 'returned') await run.quiet()
  if (run.hasCalls && !run.pivotPassed) {
    run.stopSteps(new HoldfastError('SAGA_CANCELLED', { sagaId: run.id, reason: 'its code has ended' }))
    await nextTurn() // the aborted calls become active again
  }
  await run.quiet()
  if (run.over) return
  run.settle()
  if (!run.checkAsked('') || run.env.dry) return
  const cause = run.compensation
  if (cause !== undefined) return compensateAll(run, cause)
  const output = ended.kind === 'returned' ? encodeOutput(run.id, ended.output) : ended
  if ('error' in output) {
    if (run.pivotPassed) return run.stuck(output.error, undefined)
    return compensateAll(run, { kind: 'failed', error: describeThrown(output.error) })
  }
  // A saga ends only when nothing is owed.
  if (!run.pivotPassed) abandonOpenCalls(run)
  if (!(await compensate(run, [...run.calls], { isReversed: false })) || !(await compensated(run))) return
  if (!(await confirmAll(run))) return
  await run.end({ state: 'completed', output: output.text, reason: null })
}

function encodeOutput(
  id: string,
  output: unknown,
): { readonly text: string | null } | { readonly error: unknown } {
  try {
    return { text: encodeSagaValue(`output of saga "${id}"`, output) }
  } catch (error) {
    return { error }
  }
}

async function compensateAll(run: SagaRun, cause: Cause): Promise<void> {
  run.compensate(cause)
  abandonOpenCalls(run)
  await failpoint('saga.turn')
  if (!(await compensate(run, [...run.calls], { isReversed: true })) || !(await compensated(run))) return
  await endCompensated(run, cause)
}

/** The code has ended without waiting for these calls. */
function abandonOpenCalls(run: SagaRun): void {
  for (const row of [...run.calls])
    if (row.stage === STAGE.begun && run.reversals.has(row.position)) run.put({ ...row, ...ABANDONED })
}

const ABANDONED = {
  stage: STAGE.settled,
  outcome: 'failed',
  attempts: 0,
  failures: 0,
  dueAtMs: null,
} as const

function endCompensated(run: SagaRun, { kind, error }: Cause): Promise<void> {
  return run.end({
    state: kind === 'cancelled' ? 'cancelled' : 'failed',
    output: null,
    reason: JSON.stringify(error),
  })
}
