import { setMaxListeners } from 'node:events'
import type { Life } from './background.ts'

/**
 * Runs tasks that need each other within the life of one part. If one throws, the others are stopped without a drain.
 * Returns when all have ended.
 * @throws the first error
 */
export async function runTogether(
  life: Life,
  ...tasks: readonly ((life: Life) => Promise<void>)[]
): Promise<void> {
  const failed = new AbortController()
  let failure: { readonly error: unknown } | undefined
  const inner: Life = {
    ...life,
    stopping: AbortSignal.any([life.stopping, failed.signal]),
    aborting: AbortSignal.any([life.aborting, failed.signal]),
  }
  setMaxListeners(0, inner.stopping, inner.aborting)
  const run = async (task: (life: Life) => Promise<void>): Promise<void> => {
    try {
      await task(inner)
    } catch (error) {
      failure ??= { error }
      failed.abort(error)
    }
  }
  await Promise.all(tasks.map(run))
  if (failure !== undefined) throw failure.error
}
