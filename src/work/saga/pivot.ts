import { callFunction } from '../attempts/application-function.ts'
import type { AttemptContext } from '../attempts/single-attempt.ts'
import type { ForwardOptions } from '../definition/step-options.ts'
import { never } from '../replay/active-calls.ts'
import {
  type BranchPosition,
  type ContextOf,
  isDelivered,
  type PositionedCall,
} from '../replay/branch-position.ts'
import { REPLAYED } from '../replay/event-queue.ts'
import { commonSpec, perform } from '../replay/perform.ts'

/** Runs the pivot and returns a new context with its result. The old context rejects all further calls. */
export function callPivot(
  contextOf: ContextOf,
  branch: BranchPosition,
  name: string,
  work: (context: AttemptContext) => unknown,
  options: ForwardOptions = {},
): Promise<unknown> {
  async function pass(call: PositionedCall): Promise<unknown> {
    const { run, signal } = branch
    branch.assertRoot('pivot', name)
    const result = await perform(branch, call, {
      ...commonSpec(call.kind, name, options, null, []),
      attempt: (context) => callFunction(context, work),
      compensate: undefined,
    })
    if (isDelivered(call)) return result
    // Wait for the end of the replay, so that every `s.tcc` has registered its confirmation.
    await run.replay.turn({ atMs: REPLAYED, signal })
    return (await run.effects.confirm(run)) ? result : never()
  }
  return branch.begin('pivot', name, pass, (result) =>
    Object.assign(contextOf(branch.afterPivot()), { result }),
  )
}
