import type { HoldfastError } from '../core/errors/errors.ts'
import type { Clock } from '../core/time/clock.ts'
import type { Dialect, Isolation } from './sql/dialect.ts'
import type { Sql, SqlValue } from './sql/sql.ts'
import type { PreparedTransactions } from './transaction/prepared.ts'
import type {
  JoinedTransaction,
  OwnTransaction,
  Row,
  SyncTransaction,
  TransactionBase,
} from './transaction/transaction.ts'

export interface TransactionOptions {
  /** The minimum isolation level. PostgreSQL normally defaults to read committed. SQLite is serializable. */
  readonly isolation?: Isolation | undefined
  readonly readOnly?: boolean | undefined
  /**
   * The time limit for all attempts together, including the wait for a connection. Default 30,000. If the
   * server does not respond, the rollback can add up to two seconds.
   */
  readonly timeoutMs?: number | undefined
  /** The maximum number of retries after a serialization failure, a deadlock or a busy file. Default 10. */
  readonly retries?: number | undefined
  readonly signal?: AbortSignal | undefined
  /**
   * If true, the transaction also inserts a row, called a commit marker. After COMMIT_UNKNOWN,
   * `store.resolve` uses that row to find out whether the transaction committed.
   */
  readonly witness?: boolean | undefined
  /**
   * Prioritizes the transaction. Use it for short work such as releasing a lock or renewing a lease. If
   * the PostgreSQL pool is full, urgent transactions share one extra connection. On SQLite, they run before
   * other waiting writers.
   */
  readonly urgent?: boolean | undefined
}

/** Runs transactions on one database. Create a store with `postgres(pool)` or `sqlite({ open })`. */
export interface Store extends AsyncDisposable {
  readonly dialect: Dialect
  readonly clock: Clock
  /** Returns the quoted name of one of Holdfast's tables, with the configured schema and prefix. */
  table(name: string): Sql
  /** Returns the prefixed name without quotes or schema, for naming indexes and constraints. */
  tableName(name: string): string

  /**
   * Runs `work` in a transaction. Commits if `work` resolves, and rolls back if it rejects.
   *
   * Guarantee: if this resolves, the transaction is durable. If it rejects, `error.outcome` reports whether
   * the transaction was applied. An error that `work` throws is rethrown unchanged after the rollback.
   *
   * `work` runs up to `1 + retries` times within `timeoutMs`, with a random delay between attempts. It must
   * therefore have no side effects outside the transaction.
   * @throws COMMIT_UNKNOWN (outcome `unknown`) if the reply to COMMIT is lost; see `resolve`
   * @throws AFTER_COMMIT_FAILED (outcome `applied`) if an `afterCommit` hook fails
   */
  transaction<T>(
    work: (tx: OwnTransaction, attempt: number) => Promise<T>,
    options?: TransactionOptions,
  ): Promise<T>

  /**
   * Runs one read-only statement in one round trip, without waiting for writers. Do not pass a statement that
   * writes: SQLite rejects it, but PostgreSQL commits it immediately.
   */
  read<R extends object = Row>(statement: Sql | string, values?: readonly SqlValue[]): Promise<R[]>

  /**
   * Runs one statement as its own transaction. PostgreSQL receives no BEGIN, so the statement takes one round
   * trip and uses the connection's default isolation level. Retries like `transaction`.
   * @throws COMMIT_UNKNOWN (outcome `unknown`) if the statement was sent but no reply arrived
   */
  autocommit<R extends object = Row>(
    statement: Sql,
    options?: Pick<TransactionOptions, 'urgent' | 'timeoutMs' | 'signal'>,
  ): Promise<R[]>

  /** Does the same as `autocommit`, but returns the number of changed rows. */
  autocommitExecute(statement: Sql, options?: Parameters<Store['autocommit']>[1]): Promise<number>

  /**
   * Runs one statement in its own transaction.
   * @throws UNSUPPORTED if the statement only locks (`select … for update`): the lock would end immediately
   */
  query<R extends object = Row>(statement: Sql | string, values?: readonly SqlValue[]): Promise<R[]>
  execute(statement: Sql | string, values?: readonly SqlValue[]): Promise<number>

  /**
   * Always rejects, because a row lock needs an open transaction. Use `tx.lockRows` instead.
   * @throws UNSUPPORTED
   */
  lockRows(...lock: Parameters<TransactionBase['lockRows']>): Promise<never>

  /**
   * Runs `work` in a transaction that your database library has opened and will commit. Most Holdfast
   * functions accept that transaction directly. You need `join` only to use `tx.query` and `tx.lockRows`, or
   * to choose the store if the process has several stores.
   * @throws CONFIG_INVALID if the handle belongs to an unknown library or has no open transaction
   */
  join<T>(handle: unknown, work: (tx: JoinedTransaction) => Promise<T>): Promise<T>

  /** Like `join`, but for synchronous SQLite transactions. */
  joinSync<T>(handle: unknown, work: (tx: SyncTransaction) => T): T

  /**
   * Returns the outcome of a transaction that threw COMMIT_UNKNOWN. The result is final: if it is
   * `not-applied`, the transaction cannot commit later.
   * @throws CONFIG_INVALID if the transaction did not use `witness: true`
   */
  resolve(error: HoldfastError<'COMMIT_UNKNOWN'>): Promise<'applied' | 'not-applied'>

  /** Prepared transactions for two-phase commit. Undefined on SQLite, which does not support them. */
  readonly prepared: PreparedTransactions | undefined

  /**
   * Closes the connections that the store opened itself. The application's pool stays open. Later
   * transactions fail with STORE_CLOSED, so stop relays, consumers and other workers first.
   */
  close(): Promise<void>
}
