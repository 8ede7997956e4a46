import type { Participant } from '../../participant/index.ts'
import type { OwnTransaction, Store } from '../../store/index.ts'
import type { TwoPhase } from '../../two-phase/index.ts'
import type { TwoPhaseStepOptions } from '../context.ts'
import type { AttemptContext, AttemptPhase } from '../single-attempt.ts'
import type { BranchPosition } from './branch-position.ts'
import { commonSpec, perform } from './perform.ts'

type TwoPhaseFunction = (txs: readonly OwnTransaction[], context: AttemptContext) => Promise<unknown>

/**
 * Runs one transaction over several stores. Each attempt is a separate global transaction, but all attempts
 * of a step insert the same barrier row, which commits together with the commit decision. So at most one
 * attempt can commit. A later attempt finds the recorded result and skips the work. An attempt that was
 * paused finds the row when it tries to commit, and rolls back.
 *
 * Each retry first resolves the prepared transactions of earlier attempts, because they still hold row locks.
 */
export function callTwoPhase(
  branch: BranchPosition,
  name: string,
  twoPhase: TwoPhase,
  stores: readonly Store[],
  work: TwoPhaseFunction,
  options: TwoPhaseStepOptions<readonly Store[], unknown> = {},
): Promise<unknown> {
  return branch.begin('two-phase', name, async (call) => {
    const { undo, isolation } = options
    const barrier = branch.run.env.barriers.of(twoPhase.decisionStore)
    const run = async (
      phase: AttemptPhase,
      context: AttemptContext,
      once: TwoPhaseFunction,
    ): Promise<unknown> => {
      const mayNotBeFirst = phase === 'undo' || context.attempt > 1 || call.row !== undefined
      if (mayNotBeFirst) await takeOver(barrier, twoPhase, stores, phase, context)
      return decideOnce(barrier, twoPhase, stores, { phase, context, isolation }, once)
    }
    return perform(branch, call, {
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

/**
 * Returns the key by which `twoPhase.takeOver` finds the attempts of a step. All phases share the key, so
 * that a compensation also ends the prepared transactions of the step itself.
 */
const attemptOf = ({ caller, step }: AttemptContext): string => `${caller}/${step}`

/**
 * Commits or rolls back the transactions that earlier attempts left prepared. The epoch is checked first, so
 * that a runner that has lost its lease cannot abort an attempt of the new lease holder. If a store is
 * unreachable, two-phase recovery handles it later.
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

/**
 * Runs one attempt. The store of the decision log always takes part. That store skips PREPARE, because its
 * COMMIT decides the whole transaction.
 */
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
  work: TwoPhaseFunction,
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
