import { HoldfastError } from '../../core/errors/errors.ts'
import { copyData } from '../../core/validation/copy-data.ts'
import { callFunction } from '../attempts/application-function.ts'
import type { AttemptContext } from '../attempts/single-attempt.ts'
import type { StepOptions } from '../definition/step-options.ts'
import type { BranchPosition } from '../replay/branch-position.ts'
import { commonSpec, perform, wrapCompensation } from '../replay/perform.ts'
import { encodeWorkResult } from '../rows/value.ts'

type StepFunction = (context: AttemptContext & { input: unknown }) => unknown

/** Implements both forms of `s.step`: `(name, work, options)` and `(name, input, work, options)`. */
export function callPlainStep(
  branch: BranchPosition,
  name: string,
  ...rest: readonly unknown[]
): Promise<unknown> {
  const declared = typeof rest[0] !== 'function'
  const [given, work, options = {}] = (declared ? rest : [undefined, ...rest]) as [
    unknown,
    StepFunction,
    StepOptions<unknown, unknown>?,
  ]
  return branch.begin('step', name, async (call) => {
    if (typeof work !== 'function')
      throw new HoldfastError('CONFIG_INVALID', {
        subject: `step "${name}"`,
        problems: ['the work must be a function'],
      })
    // Copy the input, because the saga's code may modify it before a retry or the compensation runs.
    const input = copyData(given)
    return perform(branch, call, {
      ...commonSpec(
        call.kind,
        name,
        options,
        declared ? encodeWorkResult(`input of step "${name}"`, input) : null,
        ['compensate'],
      ),
      lacksBarrier: true,
      attempt: (context) =>
        callFunction(declared ? { ...context, input: copyData(input) } : (context as never), work),
      compensate: wrapCompensation(options.compensate, input),
    })
  })
}
