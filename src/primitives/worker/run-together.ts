import { setMaxListeners } from 'node:events'
import { linkSignals } from '../../core/time/abort.ts'
import type { Life } from './background.ts'

/**
 * Runs the tasks of one background worker concurrently. If a task throws, the other tasks are aborted
 * immediately. Always waits until all tasks have ended.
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
    stopping: linkSignals(life.stopping, failed.signal).signal,
    aborting: linkSignals(life.aborting, failed.signal).signal,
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
