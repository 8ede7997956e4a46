import { backoffMs } from '../../core/time/backoff.ts'
import { never } from './active-calls.ts'
import type { RunEnvironment } from './run-environment.ts'

/**
 * Retries an internal statement until it succeeds or the run has ended. Its errors must not reach the item's
 * code, which would mistake them for the failure of a step.
 */
export async function retryStatement<T>(
  run: { readonly id: string; readonly over: boolean; readonly env: RunEnvironment },
  description: string,
  work: () => Promise<T>,
): Promise<T> {
  const { log, store } = run.env
  for (let failures = 1; !run.over; failures++) {
    try {
      const value = await work()
      if (!run.over) return value
    } catch (error) {
      log.warn(`could not ${description}; retrying`, {
        [run.env.definition.kind]: run.id,
        error,
        isRetried: true,
      })
      await store.clock.sleep(backoffMs(failures, { initialDelayMs: 20, maxDelayMs: 1_000 }, store.clock))
    }
  }
  return never()
}
