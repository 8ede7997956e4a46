import { setTimeout as sleep } from 'node:timers/promises'
import { isHoldfastError, migrate, type Store, type TableSet } from 'holdfast'

const WAIT_MS = 60_000
const RETRY_MS = 50

/**
 * Creates the tables when a service starts, and waits for a database that starts later. `migrate` can be repeated, also after
 * a COMMIT without a reply.
 */
export async function prepareTables(store: Store, sets: readonly TableSet[]): Promise<void> {
  const endMs = performance.now() + WAIT_MS
  for (;;) {
    try {
      await migrate(store, sets)
      return
    } catch (error) {
      const lost = isHoldfastError(error) && LOST.has(error.code)
      if (!lost || performance.now() > endMs) throw error
      await sleep(RETRY_MS)
    }
  }
}

const LOST: ReadonlySet<string> = new Set(['COMMIT_UNKNOWN', 'STORE_UNAVAILABLE'])
