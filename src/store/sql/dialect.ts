import type { Sql, SqlValue } from './sql.ts'

export type DialectName = 'postgres' | 'sqlite'

/** The minimum isolation level of a transaction. A store may provide a stronger level. */
export type Isolation = 'read-committed' | 'repeatable-read' | 'serializable'

/** The strengths of PostgreSQL's row locks, strongest first. */
export type LockStrength = 'update' | 'no-key-update' | 'share' | 'key-share'

export type LockWait = 'block' | 'nowait' | 'skip-locked' | { readonly waitTimeoutMs: number }

/** A column of a multi-row insert, with the SQL type of its parameters. */
export interface InsertColumn {
  readonly name: string
  readonly type: 'text' | 'integer' | 'bigint'
}

/**
 * The features and SQL syntax of one database. For a new difference between databases, prefer a member of
 * this interface to another check of `dialect.name`.
 */
export interface Dialect {
  readonly name: DialectName
  quoteName(name: string): string
  /** The placeholder of the parameter at `position`, counted from 1. */
  placeholder(position: number): string

  /** Describes the actual guarantee of each isolation level. See docs/essentials/transactions.md. */
  readonly isolation: Readonly<Record<Isolation, string>>
  /** The supported lock strengths. Any other strength throws UNSUPPORTED. */
  readonly lockStrengths: readonly LockStrength[]
  readonly skipLocked: boolean
  /** True if only one transaction can write at a time, which makes row locks unnecessary. */
  readonly singleWriter: boolean

  /** True if LATERAL subqueries are supported. One statement can then read several partitions by index. */
  readonly lateral: boolean
  /** True if WITH can contain an INSERT, so that two dependent writes fit in one statement. */
  readonly writableCte: boolean

  /** The database's current time (not the start of the transaction), in whole milliseconds since 1970. */
  readonly nowMs: Sql

  /** The SQL function that returns the greatest of its arguments. The arguments must not be null. */
  readonly greatest: Sql

  /**
   * Builds one statement that inserts all rows in order. `skipExisting` is a conflict target, such as `(id)`. Any
   * other conflict is an error, because it does not show that the row exists.
   */
  insertRows(
    table: Sql,
    columns: readonly InsertColumn[],
    rows: readonly (readonly SqlValue[])[],
    options?: { skipExisting?: string },
  ): Sql

  /** Builds a table expression for FROM that contains `rows`. The SQL text does not depend on the rows. */
  rowsAs(alias: string, columns: readonly InsertColumn[], rows: readonly (readonly SqlValue[])[]): Sql

  /**
   * Builds an INSERT … SELECT statement. `select` must have a WHERE clause. `returning` lists the columns to
   * return for each inserted row.
   */
  insertSelect(
    table: Sql,
    columns: readonly string[],
    select: Sql,
    options?: { skipExisting?: string; returning?: readonly string[] },
  ): Sql

  /** An integer expression whose value changes after a server restart or a failover. Constant on SQLite. */
  readonly serverRun: Sql

  /** A text expression that is the same on a database and its standbys, and differs on any other database. */
  readonly databaseId: Sql

  /** The value of `xmin` in the rows that this transaction writes, as an integer. Null on SQLite. */
  readonly xid: Sql

  /**
   * Builds one DELETE for a list of keys. `key` names the key columns, `rows` holds their values, and `where`
   * is an additional filter. The columns of `where` and `key` together must form a unique index. The
   * statement always uses that index, even for a small table.
   */
  deleteRows(
    table: Sql,
    where: Sql,
    key: readonly InsertColumn[],
    rows: readonly (readonly SqlValue[])[],
  ): Sql

  /** Builds the equivalent of `column in (values)`. The SQL text does not depend on the number of values. */
  isOneOf(column: Sql, type: InsertColumn['type'], values: readonly SqlValue[]): Sql

  /** The suffix that locks the selected rows until the transaction ends. Empty if `singleWriter` is true. */
  forUpdate(options?: { skipLocked?: boolean }): Sql
  /**
   * Append this to a SELECT to block deletes and key changes of its rows, for example to keep another process
   * from acquiring a lease. Other updates are still allowed. Empty if `singleWriter` is true.
   */
  readonly forKeyShare: Sql
  /** Like `forKeyShare`, but blocks every update. */
  readonly forShare: Sql

  /**
   * Acquires an advisory lock on each id, in ascending order, until the transaction ends. Undefined if
   * `singleWriter` is true.
   */
  readonly lockIds: ((ids: readonly bigint[]) => Sql) | undefined

  /**
   * Select this expression to make the current transaction durable, even with `synchronous_commit = off`.
   * Stricter settings are kept. On SQLite, the expression is NULL and has no effect.
   */
  readonly forceDurableCommit: Sql
  /**
   * Detects unsafe settings: the query returns a row if a power failure could undo commits. Undefined on
   * PostgreSQL, because `forceDurableCommit` overrides such settings.
   */
  readonly weakDurabilityQuery: Sql | undefined

  /** Notifications between processes. Undefined if the database does not support them. */
  readonly notify: Notify | undefined
}

/** A channel name must not be longer than 63 bytes. */
export interface Notify {
  send(channel: string, payload: string): Sql
  /** Returns the LISTEN statement. Run it on a dedicated connection that stays open. */
  listen(channel: string): string
}
