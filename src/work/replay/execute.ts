import { setImmediate as nextTurn } from 'node:timers/promises'
import { isRefusal, recordError } from '../../core/error-record.ts'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { isError } from '../../core/errors/thrown.ts'
import { CRASHES_MAX } from '../rows/holders.ts'
import type { Reason } from '../rows/rows.ts'
import { encodeWorkResult } from '../rows/value.ts'
import type { BranchPosition } from './branch-position.ts'
import { refuseSkippedCleanup, withCallsNotRun } from './calls-not-run.ts'
import type { CompensationCause } from './cancellation.ts'
import { compensateRun, compensateUnknownCalls, confirmAll } from './compensate.ts'
import { refuseOpenCalls } from './open-calls.ts'
import type { WorkRun } from './work-run.ts'

type Settled =
  | { readonly kind: 'returned'; readonly output: unknown }
  | { readonly kind: 'threw'; readonly error: unknown }

/** Runs the item's code, then completes or compensates the item. Never rejects. */
export async function executeRun(
  run: WorkRun,
  root: BranchPosition,
  code: () => Promise<unknown>,
): Promise<void> {
  run.activity.enter()
  try {
    if (!run.env.dry && !prepare(run)) return
    const ended = await runCode(run, () => root.runCode(code))
    if (run.over) return
    run.replay.timeline.expectNoCalls()
    const settled = ended.kind === 'returned' ? await afterReturn(run, ended) : ended
    root.close()
    await finish(run, settled, { hasReturned: ended.kind === 'returned' })
  } catch (error) {
    if (run.over) return
    run.stuck(error, undefined)
  }
}

/** Checks for repeated crashes, cancellation and timeout. Returns false if the item's code must not run. */
function prepare(run: WorkRun): boolean {
  const { crashes, deadlineAtMs } = run.row
  if (crashes >= CRASHES_MAX) {
    const died = `its worker died, or lost its lease, ${crashes} times in a row while the ${run.env.definition.kind} ran`
    run.stuck(new Error(died), undefined)
    return false
  }
  const { cancellation } = run
  const { timeline } = run.replay
  const leftMs = (deadlineAtMs ?? Infinity) - run.env.nowMs()
  if (run.calls.size === 0) {
    if (run.isCancelRequested) cancellation.request('cancellation')
    if (leftMs <= 0) cancellation.request('time-out')
    const { cause } = cancellation
    if (cause !== undefined) {
      // The item has made no call, so only a job's `onFailure` or a saga's own `compensate` may have to run.
      void (run.replay.reversals.size === 0 ? endCompensated : compensateAndEnd)(run, cause)
      return false
    }
  }
  const { cause } = cancellation
  if (cause !== undefined) timeline.add({ atMs: 0 }, () => cancellation.repeatAbort(cause))
  else if (deadlineAtMs !== null)
    cancellation.setDeadline(leftMs, () =>
      timeline.add({ atMs: deadlineAtMs, isTimer: true }, () => cancellation.request('time-out')),
    )
  return true
}

async function runCode(run: WorkRun, code: () => Promise<unknown>): Promise<Settled> {
  const running = (async (): Promise<Settled> => {
    try {
      return { kind: 'returned', output: await code() }
    } catch (error) {
      return { kind: 'threw', error }
    }
  })()
  const abort = run.cancellation.signal
  let timer: NodeJS.Timeout | undefined
  let startAbandonTimer!: () => void
  const abandoned = new Promise<Settled>((resolve) => {
    startAbandonTimer = () => {
      if (run.over) return // the timer would only keep the process alive
      timer = setTimeout(() => resolve({ kind: 'threw', error: abort.reason }), run.env.abandonTimeoutMs * 2)
    }
    if (abort.aborted) startAbandonTimer()
    else abort.addEventListener('abort', startAbandonTimer, { once: true })
  })
  try {
    return await run.activity.pause(Promise.race([running, abandoned]))
  } finally {
    abort.removeEventListener('abort', startAbandonTimer)
    clearTimeout(timer)
  }
}

/**
 * Runs after the saga's function has returned. Makes the saga stuck if the function has left a call open.
 * Returns the first failure that the code has not handled, or else `returned`.
 */
async function afterReturn(run: WorkRun, returned: Settled): Promise<Settled> {
  // Apply a requested cancellation now. A replay can reach the end of the code before it reaches the
  // cancellation in the saga's order of events.
  if (run.isCancelRequested) run.cancellation.request('cancellation')
  run.replay.timeline.close() // no further event is released, not even the timeout
  if (run.cancellation.cause === undefined) await refuseOpenCalls(run)
  run.disarm() // the write that completes the item checks for a later cancellation
  const unhandled = await run.sagaCalls.promises.unhandledFailure()
  return unhandled === undefined || run.replay.timeline.isFrozen
    ? returned
    : { kind: 'threw', error: unhandled.error }
}

async function finish(
  run: WorkRun,
  ended: Settled,
  { hasReturned }: { hasReturned: boolean },
): Promise<void> {
  if (run.over) return
  run.disarm()
  // Wait until the timeline has delivered the outcomes that are already known. Do not wait if the code has
  // thrown while calls are open, because those must be aborted at once.
  if (hasReturned || run.sagaCalls.open.size === 0) await run.activity.quiet()
  // The item is about to be parked, and one of its calls was held back for the next run. Ending the item now
  // would skip that call.
  if (run.replay.timeline.isFrozen && !run.env.dry) return run.activity.leave()
  if (ended.kind === 'returned' && needsLastReplay(run)) return run.activity.leave()
  const abortsCalls =
    (run.activity.hasOtherCalls || run.sagaCalls.open.size > 0) &&
    (hasReturned || !run.cancellation.pivotPassed)
  if (abortsCalls) {
    run.cancellation.abortCalls(
      new HoldfastError('WORK_CANCELLED', {
        ...run.subject,
        reason: `the ${run.env.definition.kind} function has finished`,
      }),
    )
    await nextTurn() // the aborted calls become active again
  }
  await run.activity.quiet()
  const waits = abortsCalls ? await run.sagaCalls.promises.droppedWaits(run.cancellation.signal.reason) : []
  if (run.over) return
  if (!run.replay.checkReplayed('') || run.env.dry) return
  const cause = run.cancellation.cause
  if (cause !== undefined) return compensateAndEnd(run, cause)
  if (waits.length > 0)
    run.env.log.warn(
      'a saga has returned without awaiting a wait, so the code after that wait does not run',
      {
        ...run.logFields,
        waits,
      },
    )
  const output = ended.kind === 'returned' ? encodeOutput(run, ended.output) : ended
  if ('error' in output) {
    if (run.cancellation.pivotPassed) return run.stuck(output.error, undefined)
    return compensateAndEnd(run, { kind: 'failed', error: reasonOf(run, output.error) })
  }
  if (!(await compensateUnknownCalls(run)) || refuseSkippedCleanup(run)) return
  if (!(await confirmAll(run))) return
  await run.end({ state: 'completed', output: output.text, reason: null })
}

/**
 * `alwaysReplay` parks a saga before its next call. The last call has no successor, so the saga is parked once more
 * before it completes. Otherwise no replay would check that call's input.
 */
function needsLastReplay({ env, activity, sagaCalls, cancellation }: WorkRun): boolean {
  const isCompleting = sagaCalls.open.size === 0 && cancellation.cause === undefined
  return env.alwaysReplay && env.definition.kind === 'saga' && isCompleting && !activity.mayBeginCall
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

async function compensateAndEnd(run: WorkRun, cause: CompensationCause): Promise<void> {
  if ((await compensateRun(run, cause)) && !refuseSkippedCleanup(run)) await endCompensated(run, cause)
}

function endCompensated(run: WorkRun, { kind, error: cause }: CompensationCause): Promise<void> {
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
