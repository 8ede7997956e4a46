import { setImmediate as nextTurn } from 'node:timers/promises'
import { HoldfastError } from '../../core/errors/errors.ts'
import type { BranchPosition } from './branch-position.ts'
import { type CodeOutcome, chooseEnding, type Ending, type EndingFacts } from './ending.ts'
import type { WorkRun } from './work-run.ts'

/** Runs the item's code, then completes or compensates the item. Never rejects. */
export async function executeRun(
  run: WorkRun,
  root: BranchPosition,
  code: () => Promise<unknown>,
): Promise<void> {
  run.activity.enter()
  try {
    if (!run.effects.prepare(run)) return
    const ended = await runCode(run, () => root.runCode(code))
    if (run.over) return
    run.replay.timeline.expectNoCalls()
    const outcome = ended.kind === 'returned' ? await afterReturn(run, ended) : ended
    root.close()
    await finish(run, outcome)
  } catch (error) {
    run.stuck(error, undefined)
  }
}

async function runCode(run: WorkRun, code: () => Promise<unknown>): Promise<CodeOutcome> {
  const running = (async (): Promise<CodeOutcome> => {
    try {
      return { kind: 'returned', output: await code() }
    } catch (error) {
      return { kind: 'threw', error }
    }
  })()
  const abort = run.cancellation.signal
  let timer: NodeJS.Timeout | undefined
  let startAbandonTimer!: () => void
  const abandoned = new Promise<CodeOutcome>((resolve) => {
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
async function afterReturn(run: WorkRun, returned: CodeOutcome): Promise<CodeOutcome> {
  // Apply a requested cancellation now. A replay can reach the end of the code before it reaches the
  // cancellation in the saga's order of events.
  if (run.isCancelRequested) run.cancellation.request('cancellation')
  run.replay.timeline.close() // no further event is released, not even the timeout
  if (run.cancellation.cause === undefined) await run.effects.refuseOpenCalls(run)
  run.disarm() // the write that completes the item checks for a later cancellation
  const unhandled = await run.sagaCalls.promises.unhandledFailure()
  return unhandled === undefined || run.replay.timeline.isFrozen
    ? returned
    : { kind: 'unhandled', error: unhandled.error }
}

/** Takes the run through the states of ending.ts, which makes each choice. */
async function finish(run: WorkRun, outcome: CodeOutcome): Promise<void> {
  if (run.over) return
  run.disarm()
  run.advanceTo('closing')
  // Wait until the timeline has delivered the outcomes that are already known. Do not wait if the code has
  // thrown while calls are open, because those must be aborted at once.
  if (outcome.kind !== 'threw' || run.sagaCalls.open.size === 0) await run.activity.quiet()
  let droppedWaits: readonly string[] = []
  for (;;) {
    const ending = chooseEnding(factsOf(run, outcome))
    if (ending.kind !== 'drain') return carryOut(run, ending, droppedWaits)
    if (ending.abortsCalls) await abortCalls(run)
    await run.activity.quiet()
    if (ending.abortsCalls)
      droppedWaits = await run.sagaCalls.promises.droppedWaits(run.cancellation.signal.reason)
    run.advanceTo('drained')
  }
}

function factsOf(run: WorkRun, outcome: CodeOutcome): EndingFacts {
  const { env, activity, sagaCalls, cancellation } = run
  const isSagaUnderTest = env.alwaysReplay && env.definition.kind === 'saga'
  return {
    state: run.state,
    outcome,
    cause: cancellation.cause,
    isPastPivot: cancellation.pivotPassed,
    hasOpenCalls: activity.hasOtherCalls || sagaCalls.open.size > 0,
    hasHeldBackCall: run.replay.hasHeldBackCall,
    owesReplay: isSagaUnderTest && sagaCalls.open.size === 0 && !activity.mayBeginCall,
    hasSkippedCall: run.calls.firstUnreplayed('') !== undefined,
  }
}

/** Resolves when the aborted calls are active again. */
function abortCalls(run: WorkRun): Promise<void> {
  const reason = `the ${run.env.definition.kind} function has finished`
  run.cancellation.abortCalls(new HoldfastError('WORK_CANCELLED', { ...run.subject, reason }))
  return nextTurn()
}

function carryOut(
  run: WorkRun,
  ending: Exclude<Ending, { kind: 'drain' }>,
  droppedWaits: readonly string[],
): Promise<void> | undefined {
  switch (ending.kind) {
    case 'none':
      return
    case 'replay':
      run.activity.leave() // the item is parked once nothing is active
      return
    case 'mismatch':
      run.replay.checkReplayed('') // reports the skipped call
      return
    case 'compensate':
      return run.effects.end(run, ending)
    case 'complete':
    case 'fail':
    case 'stuck':
      if (droppedWaits.length > 0)
        run.env.log.warn(
          'a saga has returned without awaiting a wait, so the code after that wait does not run',
          { ...run.logFields, waits: droppedWaits },
        )
      return run.effects.end(run, ending)
  }
}
