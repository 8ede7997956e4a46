import { checkArguments, isFunction, isOneOf } from '../../core/validation/arguments.ts'
import { INTERNALS } from '../../core/validation/private-keys.ts'
import { checkStepCall } from '../../participant/call-options.ts'
import type { Participant } from '../../participant/participant.ts'
import type { StepCall } from '../../participant/step.ts'
import type { Supervisor } from '../../primitives/callback/run-application-code.ts'
import { setCause } from '../../primitives/idempotency/cause.ts'
import { applicationTx } from '../../store/orm/application-tx.ts'
import type { Isolation } from '../../store/sql/dialect.ts'
import type { BegunTransaction, Store } from '../../store/store.ts'
import { ISOLATION_LEVELS } from '../../store/transaction/transaction-options.ts'
import { callFunction } from '../attempts/application-function.ts'
import { type AttemptContext, laterContext } from '../attempts/single-attempt.ts'
import type { TransactionStepOptions } from '../definition/step-options.ts'
import { staleEpochError } from '../journal/journal.ts'
import { refusalOf, writeCall } from '../journal/write-call.ts'
import type { BranchPosition } from '../replay/branch-position.ts'
import { commitWithRow, readCall } from '../replay/commit-with-row.ts'
import { finishedAs } from '../replay/compensate.ts'
import { commonSpec, perform, RecordedByAttempt, settledAs } from '../replay/perform.ts'
import { retryStatement } from '../replay/retry-statement.ts'
import type { WorkRun } from '../replay/work-run.ts'
import { type CallRow, STAGE } from '../rows/rows.ts'
import { encodeWorkResult } from '../rows/value.ts'

export type TransactionFunction = (tx: BegunTransaction, context: AttemptContext) => Promise<unknown>

/**
 * Runs a transaction that takes effect exactly once. On the store of the saga's journal, the
 * transaction commits together with the call's row. On any other store, a participant barrier detects
 * duplicates.
 */
export function callTransaction(
  branch: BranchPosition,
  name: string,
  given: (tx: unknown, context: AttemptContext) => unknown,
  options: TransactionStepOptions<unknown, unknown> = {},
): Promise<unknown> {
  return branch.begin('transaction', name, async (call) => {
    const { run } = branch
    const { isolation } = options
    const store = options.on === undefined ? run.env.store : (options.on?.[INTERNALS]?.store as Store)
    checkArguments(
      `transaction "${name}"`,
      isFunction('the work', given),
      store !== undefined || 'on must be a result of holdfast(db)',
      isolation === undefined || isOneOf('isolation', isolation, ISOLATION_LEVELS),
    )
    const work: TransactionFunction = (tx, context) =>
      callFunction(context, (own) => given(applicationTx(tx), own))
    const common = {
      ...commonSpec(call.kind, name, options, null, ['compensate', 'on', 'isolation']),
      stores: [store],
    }
    const compensate =
      options.compensate === undefined
        ? undefined
        : (result: unknown): TransactionFunction =>
            (tx, context) =>
              callFunction(laterContext(context, undefined, result), (own) =>
                options.compensate?.(applicationTx(tx), own),
              )
    if (store !== run.env.store) {
      const barrier = run.env.barriers.of(store, run.row.name)
      return perform(branch, call, {
        ...common,
        attempt: (context, _row, supervisor) =>
          throughBarrier(barrier, { phase: 'do' }, context, supervisor, isolation, () => work),
        compensate:
          compensate &&
          (async (context, _result, { outcome }, supervisor) => {
            await throughBarrier(
              barrier,
              { phase: 'compensate', applied: outcome === 'done' },
              context,
              supervisor,
              isolation,
              compensate,
            )
            return undefined
          }),
      })
    }
    return perform(branch, call, {
      ...common,
      attempt: (context, row, supervisor) =>
        withRow(run, context, supervisor, isolation, work, (value) => ({
          ...settledAs(branch, run.calls.get(row.position) ?? row, 'done'),
          result: encodeWorkResult(`result of step "${row.step}"`, value),
          deliveryOrder: isAlone(run) ? run.replay.timeline.nextOrder() : 0,
        })),
      close: (refused) => close(run, refused),
      compensate:
        compensate &&
        (async (context, result, { position }, supervisor) => {
          const recorded = await withRow(run, context, supervisor, isolation, compensate(result), () =>
            finishedAs(run, position, 'compensated'),
          )
          return recorded.row
        }),
    })
  })
}

/**
 * True if the code will receive this call's outcome next, because nothing else is open or queued. The step's
 * own transaction can then store `deliveryOrder`, which saves a later write.
 */
function isAlone(run: WorkRun): boolean {
  const { sagaCalls, writer } = run
  const { timeline } = run.replay
  return sagaCalls.open.size === 1 && timeline.isEmpty && !timeline.isClosed && writer.isDurable
}

/**
 * Runs a phase through the barrier, so that it takes effect at most once. `workFor` receives the result that
 * the barrier has stored for the step.
 */
async function throughBarrier(
  barrier: Participant,
  call: Pick<StepCall, 'phase' | 'applied'>,
  context: AttemptContext,
  supervisor: Supervisor,
  isolation: Isolation | undefined,
  workFor: (result: unknown) => TransactionFunction,
): Promise<unknown> {
  const { caller: saga, step, epoch, signal } = context
  const stepCall = { ...call, saga, step, epoch }
  checkStepCall(`transaction "${step}"`, stepCall)
  const { result } = await barrier.transaction(
    stepCall,
    async (tx, { forward }) => {
      const value = await supervisor.call([tx], () => workFor(forward)(tx, context))
      return call.phase === 'do' ? value : undefined
    },
    { ...supervisor.limits, isolation, signal },
  )
  return result
}

/** Runs `work` and writes the call's journal row in one transaction. */
export async function withRow(
  run: WorkRun,
  context: AttemptContext,
  supervisor: Supervisor,
  isolation: Isolation | undefined,
  work: TransactionFunction,
  rowOf: (value: unknown) => CallRow,
): Promise<RecordedByAttempt> {
  const { position, stage } = rowOf(undefined)
  const options = { ...supervisor.limits, isolation, signal: context.signal }
  const row = await commitWithRow(
    run,
    { position, stage, mayExist: context.attempt > 1, options },
    async (tx) => {
      setCause(tx, () => context.idempotencyKey)
      return rowOf(await supervisor.call([tx], () => work(tx, context)))
    },
  )
  return new RecordedByAttempt(row)
}

/**
 * Records the call as refused, which prevents any attempt in flight from committing. If an attempt has
 * already committed, returns that attempt's row instead.
 */
function close(run: WorkRun, refused: CallRow): Promise<CallRow> {
  return retryStatement(run, 'find out how a transaction ended', async () => {
    const author = { ...run.writer.author, preconditions: run.writer.preconditions }
    const outcome = await run.env.store
      .transaction((tx) => writeCall(tx, author, refused), { urgent: true })
      .catch(refusalOf)
    if (outcome === 'stale') run.lose(staleEpochError(run.writer.author))
    if (outcome !== 'conflict') return refused
    const stored = await readCall(run, refused.position)
    if (stored === undefined || stored.stage < STAGE.settled)
      throw new Error('the conflicting row has disappeared')
    return stored
  })
}
