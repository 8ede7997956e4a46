/**
 * The types of the `tx` object. `run-transaction.ts` runs transactions. BEGIN is delayed until the first
 * statement, and is sent in `postgres/postgres-begin.ts` or `sqlite/sqlite-session.ts`.
 */
import type { LockStrength, LockWait } from '../sql/dialect.ts'
import type { Sql, SqlValue } from '../sql/sql.ts'
import type { Store } from '../store.ts'

export type Row = Record<string, unknown>

/** A row filter: the required value of each column, or an SQL condition. */
export type Where = Readonly<Record<string, SqlValue>> | Sql

export interface LockRowsOptions {
  /** The strength of the row lock. Default `update`. */
  readonly strength?: LockStrength | undefined
  /** The behavior if a row is already locked. The default, `block`, waits until the transaction times out. */
  readonly wait?: LockWait | undefined
  /** Locks the rows in the order of these columns. Use the same order everywhere to avoid deadlocks. */
  readonly orderBy?: readonly string[] | undefined
  readonly limit?: number | undefined
}

/** The members of every transaction, whether Holdfast began it or joined it. */
export interface TransactionBase {
  readonly store: Store
  /** Aborts on timeout or when the caller's signal aborts. Pass it to any operation that may wait. */
  readonly signal: AbortSignal

  /**
   * Runs one statement and returns its rows. In a string, use the database's placeholders (`$1` or `?`). The
   * `sql` tag generates them for you.
   * @throws HoldfastError (see docs/reference/errors.md), with the driver's error as its `cause`
   */
  query<R extends object = Row>(statement: Sql | string, values?: readonly SqlValue[]): Promise<R[]>

  /** Runs one statement and returns the number of changed rows. */
  execute(statement: Sql | string, values?: readonly SqlValue[]): Promise<number>

  /**
   * Locks the matching rows of `table` until the transaction ends, and returns their current values.
   *
   * `waitMs` limits the total wait, not the wait for each row.
   * @throws ROW_LOCKED with `nowait`; LOCK_TIMEOUT with `waitMs`; UNSUPPORTED if the database lacks an option
   */
  lockRows<R extends object = Row>(table: string, where: Where, options?: LockRowsOptions): Promise<R[]>

  /**
   * Batches writes: just before COMMIT, `flush` is called once with all items that were queued for it. In
   * `store.join`, this happens at the end of the callback. If a nested transaction rolls back, its items
   * are discarded.
   */
  beforeCommit<Item>(flush: Flush<Item>, item: Item): void
}

/**
 * Writes the items that `beforeCommit` queued. The function may return its last statement instead of running
 * it. The store then sends that statement together with COMMIT, which saves a round trip.
 */
// biome-ignore lint/suspicious/noConfusingVoidType: most functions return nothing
export type Flush<Item> = (tx: Transaction, items: readonly Item[]) => Promise<Sql | void>

/** A transaction that Holdfast begins, commits and, if necessary, retries. */
export interface OwnTransaction extends TransactionBase {
  readonly joined: false
  /** The number of the current attempt, starting at 1. */
  readonly attempt: number

  /**
   * A driver connection that lets your database library write in this transaction
   * (docs/how-to/your-library.md). A transaction on this client becomes a savepoint. Releasing or closing the
   * client does nothing. It rejects statements after this transaction has ended.
   */
  // biome-ignore lint/suspicious/noExplicitAny: the type depends on the driver, and each library declares its own
  readonly client: any

  /**
   * Runs `work` in a savepoint. If `work` throws, its writes are undone and this transaction stays usable.
   */
  transaction<T>(work: (tx: OwnTransaction) => Promise<T>): Promise<T>

  /**
   * Runs `hook` after COMMIT. Hooks run in the order in which they were added. They do not run after a
   * rollback, or if the outcome of COMMIT is unknown.
   */
  afterCommit(hook: () => void | Promise<void>): void
}

/** The application's own transaction, usable during one callback. Holdfast neither commits nor retries it. */
export interface JoinedTransaction extends TransactionBase {
  readonly joined: true
}

export type Transaction = OwnTransaction | JoinedTransaction

/** The transaction object of a database library. Holdfast checks at run time that the transaction is open. */
export type LibraryTransaction =
  | { readonly escapeIdentifier: unknown } // pg
  | { readonly isTransaction: unknown } // Kysely
  | { readonly rollback: unknown } // Drizzle, Knex, Sequelize
  | { readonly $with: unknown } // Drizzle on tx.client
  | { readonly withRepository: unknown } // TypeORM's EntityManager
  | { readonly startTransaction: unknown } // TypeORM's QueryRunner
  | { readonly getTransactionContext: unknown } // MikroORM
  | { readonly $queryRawUnsafe: unknown } // Prisma
  | { readonly prepare: unknown; readonly exec: unknown } // SQLite drivers

/** An open transaction of Holdfast or of your own library. */
export type AnyTransaction = Transaction | LibraryTransaction

/**
 * A transaction that the application opened with a synchronous driver (node:sqlite or better-sqlite3), either
 * directly or through Drizzle.
 */
export interface SyncTransaction {
  readonly joined: 'sync'
  readonly store: Store
  querySync<R extends object = Row>(statement: Sql | string, values?: readonly SqlValue[]): R[]
  executeSync(statement: Sql | string, values?: readonly SqlValue[]): number
}
