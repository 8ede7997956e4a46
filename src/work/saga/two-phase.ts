import { checkArguments, isFunction, isOneOf } from '../../core/validation/arguments.ts'
import { INTERNALS } from '../../core/validation/private-keys.ts'
import { checkStepCall } from '../../participant/call-options.ts'
import type { Participant } from '../../participant/participant.ts'
import type { Supervisor } from '../../primitives/callback/run-application-code.ts'
import type { BegunTransaction, Store } from '../../store/store.ts'
import { ISOLATION_LEVELS } from '../../store/transaction/transaction-options.ts'
import type { TwoPhase } from '../../two-phase/two-phase.ts'
import { callFunction } from '../attempts/application-function.ts'
import { type AttemptContext, type AttemptPhase, laterContext } from '../attempts/single-attempt.ts'
import type { StepCoordinator, TwoPhaseStepOptions } from '../definition/step-options.ts'
import type { BranchPosition } from '../replay/branch-position.ts'
import { commonSpec, perform } from '../replay/perform.ts'

type TwoPhaseFunction = (
  txs: readonly BegunTransaction[],
  context: AttemptContext,
  forward: unknown,
) => Promise<unknown>

/**
 * Runs one transaction over several stores. At most one attempt of the step can commit, because every attempt
 * inserts the same barrier row together with its commit decision. If the row already exists, a new attempt
 * returns the stored result, and a delayed attempt rolls back.
 *
 * Each retry first resolves the prepared transactions of earlier attempts, because they still hold row locks.
 */
export function callTwoPhase(
  branch: BranchPosition,
  name: string,
  coordinator: StepCoordinator<unknown>,
  work: (txs: unknown, context: AttemptContext) => unknown,
  options: TwoPhaseStepOptions<unknown, unknown> = {},
): Promise<unknown> {
  return branch.begin('two-phase', name, async (call) => {
    const { compensate, isolation, only } = options
    checkArguments(
      `twoPhase "${name}"`,
      coordinator?.[INTERNALS]?.engine !== undefined || 'expected a result of createTwoPhase',
      isFunction('the work', work),
      isolation === undefined || isOneOf('isolation', isolation, ISOLATION_LEVELS),
    )
    const { engine: twoPhase, select } = coordinator[INTERNALS]
    const { stores, named } = select(only)
    const barrier = branch.run.env.barriers.of(twoPhase.decisionStore, branch.run.row.name)
    const run = async (
      phase: AttemptPhase,
      context: AttemptContext,
      supervisor: Supervisor,
      once: TwoPhaseFunction,
      applied = false,
    ): Promise<unknown> => {
      const { caller: saga, step, epoch } = context
      checkStepCall(`twoPhase "${name}"`, { saga, step, phase, epoch })
      const mayNotBeFirst = phase === 'compensate' || context.attempt > 1 || call.row !== undefined
      if (mayNotBeFirst) await takeOver(barrier, twoPhase, stores, phase, context)
      return decideOnce(barrier, twoPhase, stores, { phase, applied, context, isolation, supervisor }, once)
    }
    return perform(branch, call, {
      ...commonSpec(call.kind, name, options, null, ['compensate', 'isolation', 'only']),
      stores: [...stores, twoPhase.decisionStore],
      attempt: (context, _row, supervisor) =>
        run('do', context, supervisor, (txs) => callFunction(context, (own) => work(named(txs), own))),
      compensate:
        compensate &&
        (async (context, _result, { outcome }, supervisor) => {
          const reverse: TwoPhaseFunction = async (txs, _context, result) => {
            await callFunction(laterContext(context, undefined, result), (own) => compensate(named(txs), own))
          }
          await run('compensate', context, supervisor, reverse, outcome === 'done')
          return undefined
        }),
    })
  })
}

/**
 * Returns the key that identifies a step's attempts to `twoPhase.takeOver`. The key omits the phase, so that
 * a compensation also finds the prepared transactions of the original step.
 */
const attemptOf = ({ caller, step }: AttemptContext): string => `${caller}/${step}`

/**
 * Commits or rolls back the prepared transactions of earlier attempts. Checks the epoch first, so that a
 * stale runner cannot abort an attempt of the new runner. Unreachable stores are left to two-phase recovery.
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
    applied,
    context,
    isolation,
    supervisor,
  }: {
    supervisor: Supervisor
    phase: AttemptPhase
    applied: boolean
    context: AttemptContext
    isolation: TwoPhaseStepOptions<unknown, unknown>['isolation']
  },
  work: TwoPhaseFunction,
): Promise<unknown> {
  const log = twoPhase.decisionStore
  const withLog = stores.includes(log) ? stores : [...stores, log]
  const { caller: saga, step, epoch, signal } = context
  const outcome = await twoPhase.run(
    withLog,
    (txs) =>
      barrier.run(
        txs[withLog.indexOf(log)] as BegunTransaction,
        { saga, step, phase, epoch, applied },
        ({ forward }) => {
          signal.throwIfAborted()
          return supervisor.call(txs, () => work(txs.slice(0, stores.length), context, forward))
        },
      ),
    {
      timeoutMs: supervisor.limits.timeoutMs,
      signal,
      attemptOf: attemptOf(context),
      ...(isolation && { isolation }),
    },
  )
  return outcome.result
}
