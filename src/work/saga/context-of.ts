import * as v from 'valibot'
import { toUuid } from '../../core/text/uuid.ts'
import { decodeResult } from '../../core/validation/codec.ts'
import { type EntriesOf, resolveOptions, storedName } from '../../core/validation/option-schemas.ts'
import { runAsReplayed } from '../../store/transaction/enclosing-scope.ts'
import { runningStep } from '../attempts/single-attempt.ts'
import type { ForwardContext, PatchOptions, SagaCode, SagaContext } from '../definition/definition.ts'
import { reportBetweenCalls, reportInAttempt } from '../journal/progress.ts'
import type { BranchPosition } from '../replay/branch-position.ts'
import { tickOf } from '../schedules/schedule-rows.ts'
import { callAll, callRace } from './branches.ts'
import { callChild } from './child.ts'
import { callMessage } from './message.ts'
import { callHttp, callThrift } from './participant.ts'
import { callPivot } from './pivot.ts'
import { callPlainStep } from './step.ts'
import { callTcc } from './tcc.ts'
import { callTransaction } from './transaction.ts'
import { callTwoPhase } from './two-phase.ts'
import { callReceive, callSleep } from './wait.ts'

const Patch = v.object({
  adds: v.optional(storedName()),
  removes: v.optional(storedName()),
} satisfies EntriesOf<PatchOptions>)

const CALLS = {
  step: callPlainStep,
  transaction: callTransaction,
  twoPhase: callTwoPhase,
  tcc: callTcc,
  http: callHttp,
  thrift: callThrift,
  message: callMessage,
  child: callChild,
  pivot: callPivot.bind(undefined, contextOf),
  sleep: callSleep,
  receive: callReceive,
  all: callAll.bind(undefined, contextOf),
  race: callRace.bind(undefined, contextOf),
}

/** These return at once. */
const VALUES: Record<string, (branch: BranchPosition, ...given: never[]) => unknown> = {
  patched: (branch: BranchPosition, id: string, options?: unknown) =>
    branch.patched(id, resolveOptions('s.patched', Patch, options)),
  report,
  now: (branch: BranchPosition) => branch.lastMs,
  random: (branch: BranchPosition) => branch.draw('random').readUIntBE(0, 6) / 2 ** 48,
  id: (branch: BranchPosition) => toUuid(branch.draw('id')),
}

function report({ run }: BranchPosition, value: unknown): void {
  const attempt = runningStep.get()
  if (attempt?.run === run) reportInAttempt(run, attempt, value)
  else reportBetweenCalls(run, value)
}

/** Calls the code of a saga. */
export async function callSaga(root: BranchPosition, code: SagaCode): Promise<unknown> {
  root.run.sagaCalls.code = code
  return runAsReplayed(() => code(contextOf(root), decodeResult(root.run.row.input)))
}

/**
 * Builds the `s` argument of a saga's code. See definition.ts for the types and guarantees of its methods.
 */
function contextOf(branch: BranchPosition): SagaContext & ForwardContext {
  const context: Record<string, unknown> = { sagaId: branch.run.id, tick: tickOf(branch.run.row) }
  for (const [method, call] of Object.entries(CALLS))
    context[method] = (...given: never[]) => {
      branch.run.sagaCalls.made.push({ path: branch.path, method, given })
      return (call as (branch: BranchPosition, ...given: never[]) => unknown)(branch, ...given)
    }
  for (const [method, call] of Object.entries(VALUES)) context[method] = call.bind(undefined, branch)
  return context as unknown as SagaContext & ForwardContext
}
