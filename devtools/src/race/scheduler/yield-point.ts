import { checkArguments, isText } from 'holdfast/internal'
import { currentTask } from './task.ts'

/**
 * Marks a point at which the search may switch to another task. Use it if tasks share state outside the
 * database, such as a file, a cache or a variable. `what` is the label of the step in the report.
 *
 * Outside a search, it resolves immediately.
 * @example
 * ```ts
 * await yieldPoint('read the cache')
 * ```
 */
export async function yieldPoint(what: string): Promise<void> {
  checkArguments('yieldPoint', isText('what', what))
  await currentTask.getStore()?.enqueue({
    kind: 'yield',
    text: what,
    values: [],
    enabled: () => true,
    send: async () => {},
  })
}
