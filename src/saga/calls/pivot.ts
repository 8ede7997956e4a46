import { never } from '../activity.ts'
import type { AttemptContext } from '../attempt.ts'
import { confirmAll } from '../compensate.ts'
import type { ForwardOptions } from '../context.ts'
import { contextOf } from './context-of.ts'
import { commonSpec, perform } from './perform.ts'
import type { BranchPosition } from './place.ts'

/** Runs the pivot and returns a new context with its result. The old context rejects all further calls. */
export function callPivot(
  place: BranchPosition,
  name: string,
  work: (context: AttemptContext) => unknown,
  options: ForwardOptions = {},
): Promise<unknown> {
  return place.begin('pivot', name, async (call) => {
    place.assertRoot('pivot', name)
    const result = await perform(place, call, {
      ...commonSpec(name, options, null),
      attempt: async (context) => work(context),
      undo: undefined,
    })
    place.close('pivot')
    if (!(await confirmAll(place.run))) return never()
    return Object.assign(contextOf(place.behindPivot()), { result })
  })
}
