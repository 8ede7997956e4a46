import { HoldfastError } from '../../core/errors/errors.ts'
import { type Clock, systemClock } from '../../core/time/clock.ts'
import type {
  BeginOptions,
  Engine,
  SendToDriver,
  Session,
  Statements,
  SyncMembership,
} from '../engine/engine.ts'
import type { SqliteDatabaseLike } from './sqlite-client.ts'
import { sqliteDialect } from './sqlite-dialect.ts'
import { adoptSqlite, adoptSqliteSync } from './sqlite-join.ts'
import { SqlitePool } from './sqlite-pool.ts'
import { SqliteSession } from './sqlite-session.ts'

export interface SqliteOptions {
  /**
   * Opens a new connection to the file with `node:sqlite`, `libsql` or `better-sqlite3`. The store calls this
   * function for each connection that it needs, and again if a connection fails.
   */
  readonly open: () => SqliteDatabaseLike
  /**
   * How long a transaction waits for another process to release the write lock before it throws STORE_BUSY.
   * Default 5,000. The wait does not block the event loop.
   */
  readonly busyTimeoutMs?: number | undefined
  /** The maximum number of concurrent read-only transactions. Each uses its own connection. Default 4. */
  readonly maxReaders?: number | undefined
  /**
   * `full` (default): each commit survives a power failure. `normal`: a power failure may undo the last
   * commits, although their messages may have been sent. A killed process loses nothing in either mode.
   */
  readonly synchronous?: 'full' | 'normal' | undefined
  readonly clock?: Clock | undefined
}

/** The adapter for one SQLite file. Several processes can share the file. Writers run one at a time. */
export class SqliteEngine implements Engine {
  readonly dialect = sqliteDialect
  readonly #pool: SqlitePool

  constructor({
    open,
    busyTimeoutMs = 5_000,
    maxReaders = 4,
    synchronous = 'full',
    clock = systemClock,
  }: SqliteOptions) {
    this.#pool = new SqlitePool({ open, busyTimeoutMs, maxReaders, synchronous, clock })
  }

  begin(options: BeginOptions): Session {
    if (this.#pool.isClosing) throw new HoldfastError('STORE_CLOSED', undefined)
    return new SqliteSession(this.#pool, options)
  }

  get waiting(): number {
    return this.#pool.writers.waiting + this.#pool.readers.waiting
  }

  adopt(send: SendToDriver): Statements {
    return adoptSqlite(send)
  }

  adoptSync(handle: unknown): SyncMembership {
    return adoptSqliteSync(handle as SqliteDatabaseLike)
  }

  close(): Promise<void> {
    return this.#pool.close()
  }
}
