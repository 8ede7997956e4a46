import type { HoldfastError } from '../../../core/errors/errors.ts'
import { CRASHES_MAX } from '../../rows/holders.ts'
import { compensateCalls, confirmAll } from '../compensate.ts'
import { refuseOpenCalls } from '../open-calls.ts'
import type { RunEffects } from '../run-effects.ts'
import type { WorkRun } from '../work-run.ts'
import { compensateAndEnd, endCompensated, endItem } from './end-item.ts'

/** The effects of a run in a worker. */
export const LIVE_EFFECTS: RunEffects<WorkRun> = {
  prepare,
  admitCall: (run) => (run.activity.mayBeginCall ? undefined : run.replay.holdBackCall()),
  obtain: (work, ...given) => work(...given),
  beginBranches: (run, row) => run.put(row),
  patch: (mark) => mark(),
  canStartChild: (run, store) => store === run.env.store,
  compensate: compensateCalls,
  confirm: confirmAll,
  refuse: (run, error) => run.stuck(error, undefined),
  refuseOpenCalls,
  awaitMatchingCode,
  end: endItem,
}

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

function awaitMatchingCode(run: WorkRun, error: HoldfastError<'SAGA_CHANGED'>): void {
  const { env } = run
  if (env.alwaysReplay) run.stuck(error, undefined) // a test must fail, and not replay until it passes
  if (run.over) return
  if (run.row.mismatchedAtMs === null)
    env.log.warn(`${env.definition.kind} waits for a worker whose code matches its journal`, {
      ...run.logFields,
      error,
    })
  run.attempts.markUnknown()
  const { place, recorded, called } = error.details
  // Pass no deadline. Waking the item at its timeout would not help, because compensating needs the matching code
  // too.
  run.awaitOtherCode({ for: 'code', name: `at ${place}, journal: ${recorded}, code: ${called}` }, null)
  run.attempts.abortAll(error)
}
