import { HoldfastError } from '../../../core/errors/errors.ts'
import { checkArguments } from '../../../core/validation/arguments.ts'
import { decodeResult } from '../../../core/validation/codec.ts'
import { WORK } from '../../../core/validation/private-keys.ts'
import { sql } from '../../../store/sql/sql.ts'
import { resolvePolicy } from '../attempts/retry-policy.ts'
import type { AnySaga, ChildSaga, StepOptions } from '../definition.ts'
import { never } from '../execution/active-calls.ts'
import type { BranchPosition } from '../execution/branch-position.ts'
import { compensateCalls, NEVER_ABORTED } from '../execution/compensate.ts'
import type { SagaRun } from '../execution/saga-run.ts'
import { insertSagas } from '../journal/journal-statements.ts'
import { type CallRow, parseIdentity, type SagaState, STAGE } from '../journal/rows.ts'
import { requestCancel } from '../journal/signals.ts'
import { encodeSagaValue, hashValue } from '../journal/value.ts'
import { runnersOf } from '../local-runners.ts'
import { newSaga } from '../start.ts'
import { COMPENSATION_ATTEMPTS, mayBegin, STEP_TIMEOUT_MS, settledAs, wrapCompensation } from './perform.ts'

type ChildOptions = Pick<StepOptions<unknown, unknown>, 'compensate' | 'compensateRetry' | 'compensateLater'>

/** Starts a child saga in the same commit as the call's row, and waits for the child to end. */
export function callChild(
  branch: BranchPosition,
  name: string,
  definition: ChildSaga<unknown, unknown>,
  input: unknown,
  options: ChildOptions = {},
): Promise<unknown> {
  return branch.begin('child', name, async (call) => {
    const { run } = branch
    const { saga: child = definition as AnySaga, owner } = definition?.[WORK] ?? {}
    checkArguments(
      `child "${name}"`,
      typeof child?.code === 'function' || 'the child must be a result of hf.saga',
      owner === undefined ||
        owner.store === run.env.store ||
        run.env.dry ||
        'the child must be defined with the same hf as its parent',
    )
    const parent = parentOf(run, call.row)
    const childId = `${parent.id}/${call.step}`
    const text = encodeSagaValue(`input of saga "${childId}"`, input)
    if (!branch.isSameInput(call, hashValue(text))) return never()
    const compensate = wrapCompensation(options.compensate, input)
    run.reversals.set(call.position, {
      policy: resolvePolicy(options.compensateRetry, COMPENSATION_ATTEMPTS),
      timeoutMs: STEP_TIMEOUT_MS,
      compensateLater: options.compensateLater ?? false,
      lacksBarrier: false,
      phase: 'compensate',
      compensate: async (context, result, row) => compensate?.(context, result, row),
      prepare: (row) => cancelChild(run, childId, row),
    })
    let { row } = call
    if (row === undefined) {
      await mayBegin(branch)
      const saga = newSaga(child, childId, text, {
        parentId: parent.id,
        parentIncarnation: parent.incarnation,
        key: child.options.key?.(input as never),
        context: run.row.context,
      })
      row = run.put(branch.newRow(call, { inputHash: hashValue(text) }))
      run.addStatement((tx) => insertSagas(tx, [saga]))
      await run.durable()
      for (const runner of runnersOf(run.env.store)) runner.wake(childId)
    }
    if (row.stage === STAGE.begun) row = await awaitEnd(branch, childId, row)
    branch.advanceTime(row)
    if (row.outcome === 'done') return decodeResult(row.result)
    if (!branch.signal.aborted && !(await compensateCalls(run, [row], { includeSucceeded: false })))
      return never()
    throw branch.failure(row)
  })
}

/** Returns the child's parent. If the child was started before a fork, the parent is the original saga. */
function parentOf(
  run: SagaRun,
  row: CallRow | undefined,
): { readonly id: string; readonly incarnation: number } {
  return (row?.caller && parseIdentity(row.caller)) || run.row
}

interface ChildEnd {
  readonly state: SagaState
  readonly output: string | null
  readonly reason: string | null
}

async function awaitEnd(branch: BranchPosition, childId: string, row: CallRow): Promise<CallRow> {
  const { run } = branch
  if (run.env.dry) return never()
  for (;;) {
    const end = await readChild(run, childId, row)
    if (end === 'taken') {
      const error = new HoldfastError('SAGA_ID_TAKEN', {
        sagaId: childId,
        reason: 'another saga already uses the id of this child saga',
      })
      return run.put(settledAs(branch, row, 'refused', error))
    }
    if (end !== 'running' && end !== 'stuck') {
      if (end.state === 'completed') return run.put({ ...settledAs(branch, row, 'done'), result: end.output })
      // The child has compensated its own effects.
      const { error, ...settled } = settledAs(branch, row, 'refused', undefined)
      return run.put({ ...settled, error: end.reason ?? error })
    }
    try {
      await run.wait(undefined, `saga "${childId}"`, branch.signal)
    } catch (error) {
      run.put(settledAs(branch, row, 'failed', error))
      throw error
    }
  }
}

async function readChild(
  run: SagaRun,
  childId: string,
  row: CallRow,
): Promise<ChildEnd | 'running' | 'stuck' | 'taken'> {
  const {
    env: { store },
    wakeCount,
  } = run
  const [found] = await run.retryStatement('read a child saga', () =>
    store.read<ChildEnd & { ended_at_ms: unknown; parent_incarnation: unknown }>(
      sql`select state, output, reason, ended_at_ms, parent_incarnation from ${store.table('saga')} where id = ${childId}`,
    ),
  )
  // The child may have ended during the read. The parent is notified only once, so read again now.
  if (run.wakeCount !== wakeCount) return readChild(run, childId, row)
  if (found === undefined || Number(found.parent_incarnation) !== parentOf(run, row).incarnation)
    return 'taken'
  if (found.ended_at_ms !== null) return found
  return found.state === 'stuck' ? 'stuck' : 'running'
}

/**
 * Cancels a child saga and waits for it to end. If the child has completed anyway, returns its result for the
 * parent's `compensate` function. Returns false if there is nothing to compensate.
 * @throws if the child is stuck, because an operator must resolve the child first
 */
async function cancelChild(
  run: SagaRun,
  childId: string,
  row: CallRow,
): Promise<false | { result: unknown }> {
  if (row.outcome === 'done') return { result: decodeResult(row.result) }
  const { store } = run.env
  for (let isCancelRequested = false; ; isCancelRequested = true) {
    const end = await readChild(run, childId, row)
    if (end === 'taken') return false
    if (end === 'stuck')
      throw new Error(`saga "${childId}" is stuck; resolve that child saga, then retry its parent`)
    if (end !== 'running') return end.state === 'completed' && { result: decodeResult(end.output) }
    if (!isCancelRequested) {
      await run.retryStatement('cancel a child saga', () =>
        store.transaction((tx) => requestCancel(tx, childId)),
      )
      for (const runner of runnersOf(store)) runner.wake(childId)
    } else await run.wait(undefined, `the end of saga "${childId}"`, NEVER_ABORTED)
  }
}
