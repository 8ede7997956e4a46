import type { Library, SizedPool } from '../../store/engine/engine.ts'
import type { DetectedTransaction } from '../../store/orm/link.ts'
import type { PgPoolLike } from '../../store/postgres/postgres-client.ts'
import type { Isolation } from '../../store/sql/dialect.ts'
import type { SqliteDatabaseLike } from '../../store/sqlite/sqlite-client.ts'
import type { HoldfastOptions } from '../holdfast.ts'

/** One of Holdfast's statements. The placeholders are `$1`, `$2`, … on PostgreSQL, and `?` on SQLite. */
export interface AdapterStatement {
  readonly text: string
  readonly values: unknown[]
  /** False if only the number of changed rows matters. */
  readonly returnsRows: boolean
}

export interface AdapterResult {
  /** One object per row, with the column names that the database has sent. */
  readonly rows: unknown[]
  /** The number of rows that the statement has changed or returned. */
  readonly rowCount: number | null
}

/**
 * Calls `work` in a new transaction. Commits if `work` resolves, rolls back if it rejects, and settles
 * afterwards. If the library has its own timeout, set it above `timeoutMs`. If you run a statement
 * before `work`, set `isolation` first.
 */
export type OpenTransaction<Tx> = (
  work: (tx: Tx) => Promise<void>,
  limits: { readonly timeoutMs: number; readonly isolation?: Isolation | undefined },
) => PromiseLike<unknown>

/** Everything that Holdfast needs from a database library. Pass it to `fromAdapter`. */
export interface Adapter<Tx> {
  /** The library's name in error messages. */
  readonly name: string
  /** On `pglite` and `sqlite`, Holdfast runs one transaction at a time. */
  readonly database: 'postgres' | 'pglite' | 'sqlite'
  /** The size of the library's pool, which limits concurrent callbacks. Default: the size of the option `pool`. */
  readonly maxConnections?: number | undefined
  readonly transaction: OpenTransaction<Tx>
  /** Runs one statement in `tx`. An error must be the driver's error, or have it as its `cause`. */
  query(tx: Tx, statement: AdapterStatement): PromiseLike<AdapterResult>
  /** Returns true only for an open transaction of this database, and never for the library's root object. */
  isTransaction(tx: object): boolean
  /** Sends the writes that the library has kept in memory. Holdfast calls this after each callback. */
  flush?(tx: Tx): PromiseLike<unknown>
  /**
   * Makes later statements on `tx` fail. Holdfast calls this when the transaction ends, because a part of the callback
   * may still run. Omit it only if the library itself rejects statements after the end of a transaction.
   */
  revoke?(tx: Tx): void
}

export interface AdapterOptions<Tx> extends HoldfastOptions {
  /**
   * A `pg.Pool` on the same database, for Holdfast's background work. Workers and locks need it, except with
   * pg, Drizzle on pg, TypeORM, PGlite and SQLite. If your library accepts a pool, give it the same one.
   * `close` does not end the pool. Default: the library's own pool, if Holdfast can use it.
   *
   * Holdfast gives the pool's connections a timeout of 10 s for the DNS lookup and the TCP connect, unless
   * the pool has `connectionTimeoutMillis`, where 0 means no timeout. It also turns on TCP keepalive after 30
   * idle seconds, unless the pool has `keepAlive`. If you set `keepAlive: true`, set
   * `keepAliveInitialDelayMillis` too, because most systems otherwise wait for two hours. Your own queries on
   * the pool get these settings as well. Holdfast does not change the sockets of pg-native, of Cloudflare
   * Workers, or of a pool that has the `stream` option. Cancel requests use that `stream` too.
   *
   * To close a dead connection, Holdfast has to see it. Kysely and custom adapters must therefore pass their
   * own pool here, and Prisma's adapter must be created from a `pg.Pool`.
   */
  readonly pool?: PgPoolLike | undefined
  /**
   * Opens the transactions of callbacks, instead of the library's usual call. Use it if your services find
   * their transaction in the asynchronous context. With this option, `readVersioned`, `updateVersioned` and
   * `mergeVersioned` need a `tx`. Default: the library's usual call.
   *
   * @example
   * ```ts
   * import { holdfast } from 'holdfast/typeorm'
   *
   * holdfast(dataSource, { transaction: (work) => host.withTransaction(() => work(host.tx)) })
   * ```
   */
  readonly transaction?: OpenTransaction<Tx> | undefined
}

/**
 * Reports whether the callback has finished, and whether its transaction has. If the `transaction` option
 * joins an enclosing transaction, that transaction outlives the callback, and the enclosing code still needs
 * its `tx`.
 */
export interface Ends {
  /** True once Holdfast has decided the outcome of the callback. */
  callback(): boolean
  /** True once the library is about to send COMMIT or ROLLBACK. */
  transaction(): boolean
  /** Resolves when the transaction may end, and rejects if a running callback asks. See refuse-ends.ts. */
  admit(): Promise<unknown>
}

/**
 * A built-in adapter. Unlike an adapter passed to `fromAdapter`, it can delay the application's COMMIT (see
 * gate.ts).
 */
export interface BuiltInAdapter<Tx>
  extends Omit<Adapter<Tx>, 'isTransaction' | 'transaction' | 'query' | 'maxConnections'> {
  /** The library's root object. */
  readonly root: object
  /**
   * `transaction` and `query` are both omitted if the library's transactions cannot run Holdfast's callbacks.
   * The adapter must then provide `lend`.
   */
  readonly transaction?: OpenTransaction<Tx>
  query?: Adapter<Tx>['query']
  /**
   * Returns undefined if `tx` is not a transaction of this database.
   * @throws CONFIG_INVALID if the transaction has ended
   */
  find(tx: object): DetectedTransaction | undefined
  /**
   * Returns the object whose methods could end the transaction without going through its `CommitGate`. See
   * refuse-ends.ts.
   */
  readonly handleOf?: (tx: Tx) => unknown
  /**
   * Returns the `pg` client behind `tx`, or a promise of it. Holdfast can then read the transaction's state
   * from the client's replies, which saves two round trips. See reply-watch.ts.
   */
  readonly clientOf?: (tx: Tx) => unknown
  /**
   * Lets Holdfast intercept the statements on connections that the library creates by itself. Runs before each
   * transaction that the library opens.
   */
  watchPool?(): void | Promise<void>
  /** Runs a statement outside any transaction, and returns its rows. library-file.ts needs it on SQLite. */
  queryRoot?(text: string): PromiseLike<unknown>
  /** True if a callback can send SQL that Holdfast does not see. */
  readonly hidesSql?: boolean
  /** True if the library stores UTC in columns that have no time zone. */
  readonly writesUtc?: boolean
  readonly ambiguousDateTypes?: Library['ambiguousDateTypes']
  /** Returns true if the error is a conflict that the library's own optimistic locking has detected. */
  readonly isVersionConflict?: ((error: Error) => boolean) | undefined
  /** Returns the library's own pool, or undefined until the library has created it. */
  readonly pool?: (() => PgPoolLike | undefined) | undefined
  /** Returns the pool of the library's transactions, if it is known and `pool` does not return it. */
  readonly libraryPool?: (() => SizedPool | undefined) | undefined
  /**
   * Returns the `tx` to pass to a callback. Needed if the library's own `tx` still accepts statements after
   * its transaction has ended. The result is either a wrapper that stops working when the callback finishes,
   * or `tx` itself, patched to stop working when the transaction ends. If the library's statements bypass
   * the `CommitGate`, pass their errors to `onFailure`.
   */
  guard?(tx: Tx, ends: Ends, onFailure: (error: unknown) => void): Tx
  /**
   * Makes `tx` reject all statements except those that end a two-phase branch (see branch-end.ts). Needed if
   * the `CommitGate` does not see the library's SQL.
   */
  endBranch?(tx: Tx): void | Promise<void>
  /** Makes the library forget the nested transactions that the callback has left open. */
  abandonNested?(tx: Tx): void
  /** Opens another connection to the library's SQLite file. */
  readonly open?: (() => SqliteDatabaseLike) | undefined
  /** Builds the library's transaction on a guarded connection of the store (borrowed-client.ts). */
  readonly lend?: ((client: object) => Tx | Promise<Tx>) | undefined
  /**
   * Closes the connection while a callback is still running. That is too expensive to do for every rollback.
   */
  disconnect?(tx: Tx): void
  /** The code that adds the option `pool`, for the error message. */
  readonly poolExample?: string
}
