import { HoldfastError, isHoldfastError } from '../core/errors/errors.ts'
import type { PreparedTransactions, Store } from '../store/store.ts'
import { lacksTables, requireSchema } from '../store/transaction/schema-check.ts'
import { ensureLogId } from './decision-log.ts'

/** The timeout for checking one participant's configuration. */
const CHECK_TIMEOUT_MS = 5_000

export interface LogIdentity {
  readonly id: string
  /** How far the store's clock was ahead of the local clock when the decision log was opened. */
  readonly clockDifferenceMs: number
}

/**
 * @throws TWO_PHASE_SETUP if the log is an SQLite store that can lose a commit
 * @throws SCHEMA_VERSION_MISMATCH if the tables are missing
 */
export async function openLog(store: Store, name: string): Promise<LogIdentity> {
  const { weakDurabilityQuery } = store.dialect
  // Use a read-write transaction, because only the setting of the writing connection matters.
  if (weakDurabilityQuery && (await store.transaction((tx) => tx.query(weakDurabilityQuery))).length > 0) {
    const problem =
      "the decision log can lose decisions in a power failure; open its SQLite store with synchronous: 'full'"
    throw new HoldfastError('TWO_PHASE_SETUP', { problems: [problem] })
  }
  const { id, nowMs } = await ensureLogId(store, name)
  return { id, clockDifferenceMs: nowMs - store.clock.now() }
}

/**
 * Checks that a participant can prepare transactions. Returns false if the participant is unreachable, so
 * that the caller can check again later.
 * @throws TWO_PHASE_SETUP with each problem and its remedy
 */
export async function checkCanPrepare(name: string, store: Store): Promise<boolean> {
  if (store.prepared === undefined) return true
  let obstacles: string[]
  let cause: unknown
  try {
    const limits = { timeoutMs: CHECK_TIMEOUT_MS }
    obstacles = [...(await sharedObstacles(store.prepared))]
    await requireSchema(store, limits).catch((error: unknown) => {
      if (!lacksTables(error)) throw error
      // A step waits for a migration, unless that would not be enough.
      if (obstacles.length === 0) cause = error
      obstacles.push(
        'its database lacks the tables of Holdfast: call migrate() or run "holdfast migrate" on it',
      )
    })
  } catch (error) {
    if (isHoldfastError(error) && ['STORE_UNAVAILABLE', 'TRANSACTION_TIMEOUT'].includes(error.code))
      return false
    throw error
  }
  const problems = obstacles.map((obstacle) => `participant "${name}": ${obstacle}`)
  if (problems.length > 0) throw new HoldfastError('TWO_PHASE_SETUP', { problems }, { cause })
  return true
}

const checks = new WeakMap<PreparedTransactions, Promise<readonly string[]>>()

/**
 * Concurrent callers share one check. Each check needs two connections, so separate checks could exhaust the
 * pool and block each other.
 */
function sharedObstacles(prepared: PreparedTransactions): Promise<readonly string[]> {
  const check =
    checks.get(prepared) ??
    prepared.obstacles({ timeoutMs: CHECK_TIMEOUT_MS }).finally(() => checks.delete(prepared))
  checks.set(prepared, check)
  return check
}
