import type { Log } from '../../core/diagnostics/log.ts'
import type { Clock } from '../../core/time/clock.ts'

export type LockMode = 'exclusive' | 'shared' | 'semaphore'

/** A request for a place in the queue of a lock. */
export interface LockRequest {
  readonly name: string
  /** Unique for each `acquire` call. The engine uses this name to recognize a repeated request. */
  readonly holder: string
  readonly mode: LockMode
  /** The number of concurrent holders: 1 for exclusive, the permits of a semaphore, `Infinity` for shared. */
  readonly limit: number
  readonly ttlMs: number
  /** True if the caller has set no `ttlMs`, so that the engine may grant a longer one. */
  readonly isDefaultTtl?: boolean
  /** The store that fences the lock. An engine that keeps its locks there can record the token with the grant. */
  readonly fencedIn?: object | undefined
}

/** The default `ttlMs` for engines that support an arbitrary time to live. */
export const DEFAULT_TTL_MS = 10_000

/**
 * How long a waiter may poll without renewing its entry, as a fraction of `ttlMs`. It is small, so that most
 * of the time to live remains when the lock is granted.
 */
export const PEEK_SHARE = 0.1

/** The token and lease of a granted lock. */
export interface LockGrant {
  /** For an exclusive lock, this token is higher than the tokens of all earlier holders. */
  readonly token: bigint
  /** The time to live that the engine granted. */
  readonly ttlMs: number
  /** The lease cannot expire at the engine before this time. Compare it with `clock.monotonic()`. */
  readonly validUntilMs: number
  /** The name of the fence's row, if the engine has recorded the token. */
  readonly recordedAs?: string | undefined
}

export interface EnqueueOptions {
  /** If false, the request joins the queue only if it gets the lock at once. */
  readonly wait: boolean
  /**
   * True if the engine has already answered this request with `waiting`. It may then skip renewing the queue
   * entry, if that was renewed recently. Default false.
   */
  readonly isPoll?: boolean
}

export type LockReply =
  | ({ readonly kind: 'held' } & LockGrant)
  /** The request is queued. The caller must repeat it within `pollInMs`. */
  | { readonly kind: 'waiting'; readonly ahead: number; readonly pollInMs: number }
  /** The lock is not free. The request was not queued, because `wait` was false. */
  | { readonly kind: 'refused' }
  /** The lock is not free, and its queue is full. */
  | { readonly kind: 'full'; readonly maxEntries: number }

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
 * Stores the queues of locks. The implementations are `storeLocks`, `redisLocks`, `etcdLocks` and
 * `zookeeperLocks`. `createLocks` adds waiting, retries and renewal.
 *
 * `holdsAt` in queue.ts decides which entries hold the lock. Every call must be safe to repeat, because a
 * call that throws might still have taken effect.
 */
export interface LockEngine {
  readonly name: string
  /** Tells this engine's locks from equal names in another engine of its kind. Read it after a grant. */
  readonly namespace?: string
  /** True if a recreated server counts its tokens from the start again. `renew` must then never confirm a former holder. */
  readonly mayRestartTokens?: boolean
  readonly clock: Clock
  /** True if calls run in the order in which they were made. A request can then follow a release at once. */
  readonly isPipelined?: boolean
  /** Returns the allowed range of `ttlMs`, and its default. With ZooKeeper, they can change with each session. */
  ttlBounds(): { readonly minMs: number; readonly defaultMs: number; readonly maxMs: number }
  /** Logs the settings of the server that endanger locks. Called once, on first use. Never rejects. */
  warnOfRisks?(log: Log): Promise<void>
  /** Joins the queue, or renews this holder's entry for another `ttlMs`. */
  enqueue(request: LockRequest, options: EnqueueOptions): Promise<LockReply>
  /** Returns the new deadline, or undefined if the entry has expired or was removed. */
  renew(request: LockRequest): Promise<{ readonly validUntilMs: number } | undefined>
  /** Removes the entry of a holder or waiter. Returns whether it existed. */
  release(request: Pick<LockRequest, 'name' | 'holder'>): Promise<boolean>
  /**
   * Calls `wake` when the lock may be free. If the waiter already got the lock, `wake` may receive the grant.
   * Returns a function that stops watching.
   *
   * Call `watch` in the same tick as the first `enqueue`. Poll as well, because a wake-up can be lost.
   */
  watch(request: LockRequest, wake: (grant?: LockGrant) => void): () => void
  /** Returns the locks that have holders, sorted by name. */
  list(options: { readonly limit: number }): Promise<LockInfo[]>
  show(name: string): Promise<LockInfo | undefined>
  /** Removes all current holders, or just the holder named by `only`. Returns the lock's previous state. */
  forceRelease(name: string, only?: string): Promise<LockInfo | undefined>
  /** If a retry cannot fix `error`, returns an error that explains the remedy. */
  diagnose?(error: unknown): Error | undefined
  /** Closes the connections that the engine opened itself. Locks that are still held remain until they expire. */
  close(): Promise<void>
  /** Lets the engine connect again after `close`. */
  reopen?(): void
  /** Throws if a request would have to wait for the caller's own transaction to end. */
  checkCaller?(subject: string): void
}
