import { isHoldfastError } from 'holdfast'

const WARN_EVERY_MS = 30_000
const RETRY_MS = 50

/**
 * Creates Holdfast's tables when a service starts, and retries until the database is available.
 * `migrate` is idempotent, so a retry is safe even if the outcome of a COMMIT is unknown.
 */
export async function prepareTables(hf: { migrate(): Promise<void> }): Promise<void> {
  let warnAtMs = 0
  for (;;) {
    try {
      await hf.migrate()
      return
    } catch (error) {
      if (!isHoldfastError(error) || !RETRYABLE_CODES.has(error.code)) throw error
      if (performance.now() >= warnAtMs) {
        warnAtMs = performance.now() + WARN_EVERY_MS
        console.warn(`could not create the tables; retrying: ${error.message}`)
      }
      await new Promise((resolve) => setTimeout(resolve, RETRY_MS))
    }
  }
}

const RETRYABLE_CODES: ReadonlySet<string> = new Set([
  'COMMIT_UNKNOWN',
  'STORE_UNAVAILABLE',
  'TRANSACTION_TIMEOUT',
])
