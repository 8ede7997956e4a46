import { isHoldfastError } from '../../core/errors/errors.ts'
import { blame, type Evidence, LostConnections } from '../../primitives/callback/blame.ts'
import { PoolTurns, poolOf } from '../../primitives/callback/pool-turns.ts'
import type { Life } from '../../primitives/worker/background.ts'
import { isTooSlow } from '../../store/engine/server-refusal.ts'
import type { Store } from '../../store/store.ts'
import { isUnavailable } from './retry-policy.ts'

/**
 * Before a step uses a connection pool, it must acquire a *turn*: a permit for one connection. This map
 * assigns a number to each pool. Steps that use several pools acquire their turns in that order, so they
 * cannot deadlock.
 */
const ranks = new WeakMap<object, number>()
let lastRank = 0

/**
 * Shares the connection pools among the transaction steps of one runner. Each kind of work queues separately
 * for its turns in each pool. Also decides whether a failed transaction counts as an attempt.
 */
export class StepTransactions {
  readonly #turns = new Map<object, Map<string, PoolTurns>>()
  /**
   * Counts how often each step has lost its connection, by the step's idempotency key. A `WorkRun` cannot
   * keep the counts, because the item may leave memory between its attempts.
   */
  readonly #losses = new LostConnections()
  #life: Life | undefined

  /**
   * Registers these kinds of work with the store's pool in advance, so that the pool keeps turns free for
   * their first steps.
   */
  open(life: Life, store: Store, names: Iterable<string>): void {
    this.#life = life
    for (const name of names) this.#holder(name, store)
  }

  close(): void {
    for (const holders of this.#turns.values()) for (const turns of holders.values()) turns.close()
    this.#turns.clear()
  }

  /** True while a step waits for a connection for its transaction. */
  get hasWaiters(): boolean {
    return [...this.#turns.values()].some((holders) =>
      [...holders.values()].some((turns) => turns.hasWaiters),
    )
  }

  turnsOf(name: string, stores: readonly Store[]): PoolTurns[] {
    return [
      ...new Set(stores.toSorted((a, b) => rankOf(a) - rankOf(b)).map((store) => this.#holder(name, store))),
    ]
  }

  /** Returns whether a failed attempt counts towards `maxAttempts`. */
  counts(key: string, error: unknown, evidence: Evidence): boolean {
    const cause = blame(error, evidence)
    const losesOften = this.#losses.record(key, cause === 'connection')
    if (cause === 'store')
      return !isUnavailable(error) && !isHoldfastError(error, 'STEP_TIMEOUT') && !awaitsMigration(error)
    if (cause === 'callback')
      return !isUnavailable(error) || isTooSlow(error) || isTooSlow(evidence.connection?.lost)
    return losesOften
  }

  #holder(name: string, store: Store): PoolTurns {
    const holders = this.#turns.get(poolOf(store)) ?? new Map<string, PoolTurns>()
    const turns =
      holders.get(name) ??
      new PoolTurns(
        store,
        this.#life?.activity(`get a connection for a step of "${name}"`, {}, { delaysReady: false }),
      )
    this.#turns.set(poolOf(store), holders.set(name, turns))
    return turns
  }
}

/** A two-phase commit reports a participant's missing tables as the cause of TWO_PHASE_SETUP. */
function awaitsMigration(error: unknown): boolean {
  const reason = isHoldfastError(error, 'TWO_PHASE_SETUP') ? error.cause : error
  return isHoldfastError(reason, 'SCHEMA_VERSION_MISMATCH')
}

function rankOf(store: Store): number {
  const pool = poolOf(store)
  if (!ranks.has(pool)) ranks.set(pool, ++lastRank)
  return ranks.get(pool) as number
}
