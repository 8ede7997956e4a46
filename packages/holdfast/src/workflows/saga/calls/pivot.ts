import type { AttemptContext } from '../attempts/single-attempt.ts'
import type { ForwardOptions } from '../definition.ts'
import { never } from '../execution/active-calls.ts'
import type { BranchPosition, ContextOf } from '../execution/branch-position.ts'
import { confirmAll } from '../execution/compensate.ts'
import { commonSpec, perform } from './perform.ts'

/** Runs the pivot and returns a new context with its result. The old context rejects all further calls. */
export function callPivot(
  contextOf: ContextOf,
  branch: BranchPosition,
  name: string,
  work: (context: AttemptContext) => unknown,
  options: ForwardOptions = {},
): Promise<unknown> {
  return branch.begin('pivot', name, async (call) => {
    branch.assertRoot('pivot', name)
    const result = await perform(branch, call, {
      ...commonSpec(name, options, null),
      attempt: async (context) => work(context),
      compensate: undefined,
    })
    branch.close('pivot')
    if (!(await confirmAll(branch.run))) return never()
    return Object.assign(contextOf(branch.afterPivot()), { result })
  })
}
