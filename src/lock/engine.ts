import type { Clock } from '../core/clock.ts'

export type LockMode = 'exclusive' | 'shared' | 'semaphore'

/** A request for a place in the queue of a lock. */
export interface LockRequest {
  readonly name: string
  /** Unique per call of `acquire`, so that a repeated request finds its own entry. */
  readonly holder: string
  readonly mode: LockMode
  /** The number of concurrent holders: 1 for exclusive, the permits of a semaphore, `Infinity` for shared. */
  readonly limit: number
  readonly ttlMs: number
}

/** The terms under which a lock is held. */
export interface Grant {
  /** Higher than the token of every holder before, for exclusive locks of one name. */
  readonly token: bigint
  /** The time to live that the engine granted. */
  readonly ttlMs: number
  /** The holder's own deadline on `clock.monotonic()`: before it, the lease cannot have ended at the engine. */
  readonly validUntilMs: number
}

export type LockAnswer =
  | ({ readonly kind: 'held' } & Grant)
  /** In the queue. The caller repeats the request after `lookInMs` at the latest. */
  | { readonly kind: 'waiting'; readonly ahead: number; readonly lookInMs: number }
  /** Not free, and not in the queue since `wait` was false. */
  | { readonly kind: 'refused' }
  /** Not free, and the queue has no room. */
  | { readonly kind: 'full'; readonly entriesMax: number }

export interface LockEntryInfo {
  readonly holder: string
  readonly mode: LockMode
  readonly token: bigint
  /** The time since the entry joined the queue, or null if the engine does not know it. */
  readonly ageMs: number | null
  /** The time until the entry expires, or null if the engine does not know it. */
  readonly leftMs: number | null
}

export interface LockInfo {
  readonly name: string
  readonly holders: readonly LockEntryInfo[]
  readonly waiters: readonly LockEntryInfo[]
}

/**
 * Stores the queues of locks: `storeLocks`, `redisLocks`, `etcdLocks` or `zookeeperLocks`. `createLocks` builds the rest.
 *
 * An entry holds the lock if all entries before it have its mode and are fewer than its limit (src/lock/queue.ts).
 * Every call may be repeated. A call that throws may have taken effect.
 */
export interface LockEngine {
  readonly name: string
  readonly clock: Clock
  /** Returns the range of `ttlMs`. It is read for each request, because it can depend on a session. */
  ttlBounds(): { readonly minMs: number; readonly maxMs: number }
  /** Joins the queue, or renews this holder's entry for another `ttlMs`. */
  ask(request: LockRequest, options: { readonly wait: boolean }): Promise<LockAnswer>
  /** Returns the new deadline, or undefined if the entry has expired or was removed. */
  renew(request: LockRequest): Promise<{ readonly validUntilMs: number } | undefined>
  /** Removes the entry of a holder or waiter. Returns whether it existed. */
  release(request: Pick<LockRequest, 'name' | 'holder'>): Promise<boolean>
  /**
   * Calls `wake` if the lock may be free, with a grant if the engine has handed it over. Returns a function that stops this.
   * It is called in the same tick as the first `ask`. A wake-up may be lost, so waiters also poll.
   */
  watch(request: LockRequest, wake: (grant?: Grant) => void): () => void
  /** Returns the locks that have holders, sorted by name. */
  list(options: { readonly limit: number }): Promise<LockInfo[]>
  show(name: string): Promise<LockInfo | undefined>
  /** Removes all current holders, or `only` this holder, and returns the previous state of the lock. */
  expel(name: string, only?: string): Promise<LockInfo | undefined>
  /** Receives an error of another method. If a retry cannot fix it, returns an error with the remedy. */
  diagnose?(error: unknown): Error | undefined
  /** Closes the connections that the engine opened itself. */
  close(): Promise<void>
}
