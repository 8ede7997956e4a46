import type { Tcc } from '../definition.ts'
import type { BranchPosition } from '../execution/branch-position.ts'
import { commonSpec, perform, wrapCompensation } from './perform.ts'

/** Runs the `try` phase. The `confirm` or `cancel` phase runs later, in compensate.ts. */
export function callTcc(branch: BranchPosition, name: string, phases: Tcc<unknown>): Promise<unknown> {
  return branch.begin('tcc', name, async (call) => {
    branch.assertRoot('tcc', name)
    return perform(branch, call, {
      ...commonSpec(name, phases, null, ['try', 'confirm', 'cancel']),
      lacksBarrier: true,
      attempt: async (context) => phases.try(context),
      compensate: wrapCompensation(phases.cancel as never, undefined),
      confirm: (context, result) => phases.confirm({ ...context, input: undefined, result }),
    })
  })
}
