import { isHoldfastError, migrate, type Store, type TableSet } from 'holdfast/legacy'

const WARN_EVERY_MS = 30_000
const RETRY_MS = 50

/**
 * Creates Holdfast's tables when a service starts, and retries until the database is available.
 * `migrate` is idempotent, so a retry is safe even if the outcome of a COMMIT is unknown.
 */
export async function prepareTables(store: Store, sets: readonly TableSet[]): Promise<void> {
  const { clock } = store
  let warnAtMs = 0
  for (;;) {
    try {
      await migrate(store, sets)
      return
    } catch (error) {
      if (!isHoldfastError(error) || !RETRYABLE_CODES.has(error.code)) throw error
      if (clock.monotonic() >= warnAtMs) {
        warnAtMs = clock.monotonic() + WARN_EVERY_MS
        console.warn(`could not create the tables; retrying: ${error.message}`)
      }
      await clock.sleep(RETRY_MS)
    }
  }
}

const RETRYABLE_CODES: ReadonlySet<string> = new Set([
  'COMMIT_UNKNOWN',
  'STORE_UNAVAILABLE',
  'TRANSACTION_TIMEOUT',
])
