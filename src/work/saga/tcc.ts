import { checkArguments, isFunction } from '../../core/validation/arguments.ts'
import { callFunction } from '../attempts/application-function.ts'
import { laterContext } from '../attempts/single-attempt.ts'
import type { TccStepOptions } from '../definition/step-options.ts'
import type { BranchPosition } from '../replay/branch-position.ts'
import { commonSpec, perform, wrapCompensation } from '../replay/perform.ts'

const PHASES = ['try', 'confirm', 'cancel'] as const

/** Runs the `try` phase. The `confirm` or `cancel` phase runs later, in compensate.ts. */
export function callTcc(
  branch: BranchPosition,
  name: string,
  phases: TccStepOptions<unknown>,
): Promise<unknown> {
  return branch.begin('tcc', name, async (call) => {
    branch.assertRoot('tcc', name)
    const common = commonSpec(call.kind, name, phases, null, PHASES)
    checkArguments(`step "${name}"`, ...PHASES.map((phase) => isFunction(phase, phases[phase])))
    return perform(branch, call, {
      ...common,
      lacksBarrier: true,
      attempt: (context) => callFunction(context, (own) => phases.try(own)),
      compensate: wrapCompensation(phases.cancel as never, undefined),
      confirm: (context, result) =>
        callFunction(laterContext(context, undefined, result), (own) => phases.confirm(own)),
    })
  })
}
