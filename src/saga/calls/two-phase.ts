import type { Participant } from '../../participant/index.ts'
import type { OwnTransaction, Store } from '../../store/index.ts'
import type { TwoPhase } from '../../two-phase/index.ts'
import type { AttemptContext, AttemptPhase } from '../attempt.ts'
import type { TwoPhaseStepOptions } from '../context.ts'
import { commonSpec, perform } from './perform.ts'
import type { BranchPosition } from './place.ts'

type Work = (txs: readonly OwnTransaction[], context: AttemptContext) => Promise<unknown>

/**
 * One transaction over several stores. Each attempt is a global transaction, but all attempts at one step compete for one row, which
 * commits with the decision in the log. So at most one of them can commit. A later attempt finds the row with the result and runs
 * nothing. A paused one finds it when it decides, and rolls back.
 *
 * Before an attempt begins, it settles what an earlier one left prepared, because that keeps rows locked.
 */
export function callTwoPhase(
  place: BranchPosition,
  name: string,
  twoPhase: TwoPhase,
  stores: readonly Store[],
  work: Work,
  options: TwoPhaseStepOptions<readonly Store[], unknown> = {},
): Promise<unknown> {
  return place.begin('two-phase', name, async (call) => {
    const { undo, isolation } = options
    const barrier = place.run.env.barriers.of(twoPhase.decisionStore)
    const run = async (phase: AttemptPhase, context: AttemptContext, once: Work): Promise<unknown> => {
      const mayNotBeFirst = phase === 'undo' || context.attempt > 1 || call.row !== undefined
      if (mayNotBeFirst) await takeOver(barrier, twoPhase, stores, phase, context)
      return decideOnce(barrier, twoPhase, stores, { phase, context, isolation }, once)
    }
    return perform(place, call, {
      ...commonSpec(name, options, null),
      attempt: (context) => run('do', context, work),
      undo:
        undo &&
        (async (context, result) => {
          await run('undo', context, async (txs) => {
            await undo(txs, { ...context, input: undefined, result })
          })
          return undefined
        }),
    })
  })
}

/** The same for all phases of a step, so that a compensation also settles a late attempt at the step. */
const attemptOf = ({ caller, step }: AttemptContext): string => `${caller}/${step}`

/**
 * Presents the epoch first, so that a stale process is refused before it aborts the attempt of its successor. If a participant is
 * unreachable, recovery settles its part later.
 */
async function takeOver(
  barrier: Participant,
  twoPhase: TwoPhase,
  stores: readonly Store[],
  phase: AttemptPhase,
  context: AttemptContext,
): Promise<void> {
  const log = twoPhase.decisionStore
  const { caller: saga, step, epoch, signal } = context
  await log.transaction((tx) => barrier.advance(tx, { saga, step, phase, epoch }), { signal })
  await twoPhase.takeOver({ stores, attemptOf: attemptOf(context), signal })
}

/** The log takes part in every attempt, so its COMMIT is the decision and it prepares nothing. */
async function decideOnce(
  barrier: Participant,
  twoPhase: TwoPhase,
  stores: readonly Store[],
  {
    phase,
    context,
    isolation,
  }: {
    phase: AttemptPhase
    context: AttemptContext
    isolation: TwoPhaseStepOptions<readonly Store[], unknown>['isolation']
  },
  work: Work,
): Promise<unknown> {
  const log = twoPhase.decisionStore
  const withLog = stores.includes(log) ? stores : [...stores, log]
  const { caller: saga, step, epoch, signal } = context
  const outcome = await twoPhase(
    withLog,
    (txs) =>
      barrier.run(txs[withLog.indexOf(log)] as OwnTransaction, { saga, step, phase, epoch }, () => {
        signal.throwIfAborted()
        return work(txs.slice(0, stores.length), context)
      }),
    { signal, attemptOf: attemptOf(context), ...(isolation && { isolation }) },
  )
  return outcome.result
}
