import { toUuid } from '../../../core/text/uuid.ts'
import { decodeResult } from '../../../core/validation/codec.ts'
import { runAsReplayed } from '../../../store/transaction/enclosing-scope.ts'
import type { ForwardContext, SagaContext } from '../definition.ts'
import type { BranchPosition } from '../execution/branch-position.ts'
import { callAll, callRace } from './branches.ts'
import { callChild } from './child.ts'
import { callJob } from './job.ts'
import { callMessage } from './message.ts'
import { callHttp, callThrift } from './participant.ts'
import { callPivot } from './pivot.ts'
import { callPlainStep } from './step.ts'
import { callTcc } from './tcc.ts'
import { callTransaction } from './transaction.ts'
import { callTwoPhase } from './two-phase.ts'
import { callReceive, callSleep } from './wait.ts'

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
  patched: (branch: BranchPosition, id: string) => branch.patched(id),
  now: (branch: BranchPosition) => branch.lastMs,
  random: (branch: BranchPosition) => branch.draw('random').readUIntBE(0, 6) / 2 ** 48,
  id: (branch: BranchPosition) => toUuid(branch.draw('id')),
}

/** Calls the code of a saga, or the function of a job. */
export async function callCode(root: BranchPosition): Promise<unknown> {
  const { row, env } = root.run
  const { code } = env.definition
  return typeof code === 'function'
    ? runAsReplayed(() => code(contextOf(root), decodeResult(row.input)))
    : callJob(root, code)
}

/**
 * Builds the `s` argument of a saga's code. See definition.ts for the types and guarantees of its methods.
 */
function contextOf(branch: BranchPosition): SagaContext & ForwardContext {
  const context: Record<string, unknown> = { sagaId: branch.run.id }
  for (const [name, call] of Object.entries(CALLS))
    context[name] = (...given: never[]) =>
      (call as (branch: BranchPosition, ...given: never[]) => unknown)(branch, ...given)
  return context as unknown as SagaContext & ForwardContext
}
