import type { Clock } from '../core/clock.ts'
import type { HoldfastError } from '../core/errors.ts'
import type { Dialect, Isolation } from './dialect.ts'
import type { PreparedTransactions } from './prepared.ts'
import type { Sql, SqlValue } from './sql.ts'
import type {
  JoinedTransaction,
  OwnTransaction,
  Row,
  SyncTransaction,
  TransactionBase,
} from './transaction.ts'

export interface TransactionOptions {
  /** The least isolation accepted. Default: the database's own default (PostgreSQL: read committed; SQLite: serializable). */
  readonly isolation?: Isolation | undefined
  readonly readOnly?: boolean | undefined
  /**
   * Bound of all attempts together, waiting for a connection included. Default 30 000. A server that answers neither
   * the cancel request nor ROLLBACK costs up to two seconds more.
   */
  readonly timeoutMs?: number | undefined
  /** Attempts after the first, made only for what the database calls retriable. Default 10; 0 switches retrying off. */
  readonly retries?: number | undefined
  readonly signal?: AbortSignal | undefined
  /** Writes one witness row in the transaction, so that `resolve` can tell whether an unknown COMMIT happened. */
  readonly witness?: boolean | undefined
  /**
   * For short transactions that end a wait, such as the release of a lock or the renewal of a lease. If PostgreSQL's pool is
   * full, they share one connection that Holdfast opens outside the pool. On SQLite they are the next to write.
   */
  readonly urgent?: boolean | undefined
}

/** A database that runs transactions. Made by `postgres(pool)` or `sqlite({ open })`; the application owns the driver. */
export interface Store extends AsyncDisposable {
  readonly dialect: Dialect
  readonly clock: Clock
  /** The quoted name of one of Holdfast's tables: `holdfast_outbox`, in the configured schema and prefix. */
  table(name: string): Sql
  /** The bare name with the prefix, for names of indexes and constraints. */
  tableName(name: string): string

  /**
   * Runs `work` in a transaction and commits when it fulfils, rolls back when it rejects.
   *
   * Guarantee: when this fulfils, the transaction is durable. When it rejects, `error.outcome` says what is known;
   * errors thrown by `work` itself pass through unchanged after the rollback.
   * Bounds: at most `1 + retries` runs within `timeoutMs`; between them a jittered wait. `work` must keep its effects
   * inside the transaction, since it may run more than once.
   * @throws COMMIT_UNKNOWN, outcome `unknown`: no reply to COMMIT. @throws AFTER_COMMIT_FAILED, outcome `applied`.
   */
  transaction<T>(
    work: (tx: OwnTransaction, attempt: number) => Promise<T>,
    options?: TransactionOptions,
  ): Promise<T>

  /**
   * One statement that only reads, in one round trip and beside any writer. SQLite refuses one that writes; PostgreSQL
   * runs it outside of a transaction, where it would be committed at once.
   */
  read<R extends object = Row>(statement: Sql | string, values?: readonly SqlValue[]): Promise<R[]>

  /**
   * One statement that is a transaction by itself, in one round trip where the database can: without BEGIN, so at the
   * connection's own isolation level. Run again when the database asks for it.
   * @throws COMMIT_UNKNOWN, outcome `unknown`: it was sent and no answer came, for whatever reason
   */
  autocommit<R extends object = Row>(
    statement: Sql,
    options?: Pick<TransactionOptions, 'urgent' | 'timeoutMs' | 'signal'>,
  ): Promise<R[]>

  /** Does the same as `autocommit`, but returns the number of changed rows. */
  autocommitExecute(statement: Sql, options?: Parameters<Store['autocommit']>[1]): Promise<number>

  /**
   * One statement in a transaction of its own.
   * @throws UNSUPPORTED when all it does is lock (`select … for update`): the lock would end with the statement
   */
  query<R extends object = Row>(statement: Sql | string, values?: readonly SqlValue[]): Promise<R[]>
  execute(statement: Sql | string, values?: readonly SqlValue[]): Promise<number>

  /**
   * Always refused: a row lock ends with its transaction, and here none is open. Use `tx.lockRows`.
   * @throws UNSUPPORTED
   */
  lockRows(...lock: Parameters<TransactionBase['lockRows']>): Promise<never>

  /**
   * Runs `work` in the open transaction of your own library, which commits it. Most functions take that transaction
   * directly. Use `join` for `tx.query` and `tx.lockRows`, or to name the store if the process has several.
   * @throws CONFIG_INVALID when the handle is of no known shape, or shows that no transaction is open
   */
  join<T>(handle: unknown, work: (tx: JoinedTransaction) => Promise<T>): Promise<T>

  /** `join` for synchronous SQLite transactions. */
  joinSync<T>(handle: unknown, work: (tx: SyncTransaction) => T): T

  /**
   * Finds out whether the COMMIT that got no reply happened, and if not, makes sure that it never will.
   * @throws CONFIG_INVALID when the transaction had no witness row
   */
  resolve(error: HoldfastError<'COMMIT_UNKNOWN'>): Promise<'applied' | 'not-applied'>

  /** Prepared transactions, for a coordinator of two-phase commit. Undefined where the database has none (SQLite). */
  readonly prepared: PreparedTransactions | undefined

  /**
   * Refuses what begins later, with STORE_CLOSED, and ends what the store opened itself; a pool that the application
   * passed in stays open. Stop relays, consumers and the like first: those that still run end with that error.
   */
  close(): Promise<void>
}
