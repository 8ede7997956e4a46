import type { Isolation } from '../sql/dialect.ts'
import type { OwnTransaction } from './transaction.ts'

export interface PrepareOptions {
  readonly isolation?: Isolation
  /** The time limit from requesting a connection until the reply to PREPARE. Default 30,000. */
  readonly timeoutMs?: number
  readonly signal?: AbortSignal
}

/** `absent` means that no prepared transaction has the name: it has already ended, or it never existed. */
export type PreparedEnd = 'done' | 'absent'

/**
 * A prepared transaction. It survives restarts of this process and of the server, and holds its locks until
 * it is committed or rolled back. Call exactly one of `commit`, `rollback` and `leave` to release the
 * connection.
 */
export interface PreparedWork<Result> {
  readonly result: Result
  /** False if the callback ran no statement in this store, so that nothing was prepared. */
  readonly kept: boolean
  /**
   * Commits the transaction on its original connection, then runs the `afterCommit` hooks.
   *
   * Returns `absent` and skips the hooks if another process has already ended the transaction. If the
   * coordinator has decided to commit, set `decided` to run the hooks in that case too.
   */
  commit(options?: { readonly decided?: boolean }): Promise<PreparedEnd>
  rollback(): Promise<PreparedEnd>
  /** Releases the connection and leaves the transaction prepared, for recovery to end later. */
  leave(): void
}

export interface PreparedTransaction {
  readonly gid: string
  /** The time since the transaction was prepared, by the database's clock. */
  readonly ageMs: number
}

/** The operations that a two-phase commit coordinator needs from a database. */
export interface PreparedTransactions {
  /**
   * Runs `work` in a transaction and prepares it under the name `gid`. Does not retry. The transaction stays
   * open until `work` resolves, so `work` can wait for other participants.
   *
   * If this rejects, the transaction may still have been prepared, for example if the connection was lost.
   * @throws the error of `work`, unchanged, after the rollback
   */
  prepare<Result>(
    gid: string,
    work: (tx: OwnTransaction) => Promise<Result>,
    options?: PrepareOptions,
  ): Promise<PreparedWork<Result>>

  /**
   * Commits a prepared transaction, even if another process prepared it. This call has priority over other
   * transactions that are waiting for a connection.
   */
  commit(gid: string, options?: EndOptions): Promise<PreparedEnd>
  rollback(gid: string, options?: EndOptions): Promise<PreparedEnd>

  /** Lists this role's prepared transactions in this database, oldest first. `prefix` filters by name. */
  list(prefix: string, options?: EndOptions): Promise<PreparedTransaction[]>

  /** Returns the problems that prevent prepared transactions on this server, each with its remedy. */
  obstacles(options?: EndOptions): Promise<string[]>
}

export interface EndOptions {
  /** The time limit for the call, in milliseconds. Default 30,000. */
  readonly timeoutMs?: number
  readonly signal?: AbortSignal
}

/** The adapter's interface for prepared transactions. Each call acquires its own connection. */
export interface PreparedEngine {
  end(gid: string, how: 'commit' | 'rollback', signal: AbortSignal): Promise<PreparedEnd>
  list(prefix: string, signal: AbortSignal): Promise<PreparedTransaction[]>
  obstacles(signal: AbortSignal): Promise<string[]>
}

/**
 * Returns whether `gid` is a valid name for a prepared transaction. The name is inserted into SQL text, so
 * only characters that need no escaping are allowed.
 */
export function isGid(gid: unknown): boolean {
  return typeof gid === 'string' && /^[\w:.-]{1,199}$/.test(gid)
}
