import { HoldfastError, isHoldfastError } from '../core/errors.ts'
import type { Store } from '../store/index.ts'
import { readLogId } from './log.ts'

/** Looking costs a participant that does not answer no longer than this. */
const LOOK_MS = 5_000

/** What the coordinator knows of its log. */
export interface LogIdentity {
  readonly id: string
  /** The log's clock minus this process's, when it was looked at. */
  readonly clockDifferenceMs: number
}

/**
 * @throws TWO_PHASE_SETUP if the log is an SQLite store that can lose a commit
 * @throws SCHEMA_REVISION if the tables are missing
 */
export async function openLog(store: Store, name: string): Promise<LogIdentity> {
  const { isForgetful } = store.dialect
  // In a transaction that may write, since that is the connection which counts.
  if (isForgetful && (await store.transaction((tx) => tx.query(isForgetful))).length > 0) {
    const problem =
      "the decision log can lose decisions in a power failure; open its SQLite store with synchronous: 'full'"
    throw new HoldfastError('TWO_PHASE_SETUP', { problems: [problem] })
  }
  const { id, nowMs } = await readLogId(store, name)
  return { id, clockDifferenceMs: nowMs - store.clock.now() }
}

/**
 * Looks for what keeps a participant from preparing. One that cannot be reached is not judged: false, and it is looked at
 * again before it is first used.
 * @throws TWO_PHASE_SETUP with each problem and its remedy
 */
export async function checkCanPrepare(name: string, store: Store): Promise<boolean> {
  if (store.prepared === undefined) return true
  let obstacles: string[]
  try {
    obstacles = await store.prepared.obstacles({ timeoutMs: LOOK_MS })
  } catch (error) {
    if (isHoldfastError(error) && ['STORE_UNAVAILABLE', 'TRANSACTION_TIMEOUT'].includes(error.code))
      return false
    throw error
  }
  const problems = obstacles.map((obstacle) => `participant "${name}": ${obstacle}`)
  if (problems.length > 0) throw new HoldfastError('TWO_PHASE_SETUP', { problems })
  return true
}
