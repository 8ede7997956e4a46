import { HoldfastError } from '../../core/errors/errors.ts'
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
import { type PoolOptions, SqlitePool } from './sqlite-pool.ts'
import { SqliteSession } from './sqlite-session.ts'

/** The adapter for one SQLite file. */
export class SqliteEngine implements Engine {
  readonly dialect = sqliteDialect
  readonly #pool: SqlitePool

  constructor(options: PoolOptions) {
    this.#pool = new SqlitePool(options)
  }

  begin(options: BeginOptions): Session {
    if (this.#pool.isClosing) throw new HoldfastError('STORE_CLOSED', undefined)
    return new SqliteSession(this.#pool, options)
  }

  get waiting(): number {
    return this.#pool.writers.waiting + this.#pool.readers.waiting
  }

  adopt(send: SendToDriver): Statements {
    return adoptSqlite(send, this.#pool.options.prefix)
  }

  adoptSync(handle: unknown): SyncMembership {
    return adoptSqliteSync(handle as SqliteDatabaseLike, this.#pool.options.prefix)
  }

  close(): Promise<void> {
    return this.#pool.close()
  }
}
