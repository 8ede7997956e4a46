/** Stores without `holdfast()`, for tests whose subject is the store or one of the engines on it. */
import { createStore, type StoreOptions } from '../../src/store/create-store.ts'
import type { PgPoolLike } from '../../src/store/postgres/postgres-client.ts'
import { PostgresEngine } from '../../src/store/postgres/postgres-engine.ts'
import { SqliteEngine, type SqliteOptions } from '../../src/store/sqlite/sqlite-engine.ts'
import type { Store } from '../../src/store/store.ts'

export function postgres(
  pool: PgPoolLike,
  options: StoreOptions & { readonly prepare?: boolean | undefined } = {},
): Store {
  return createStore(new PostgresEngine(pool, options.prepare), options)
}

export function sqlite(options: SqliteOptions & StoreOptions): Store {
  return createStore(new SqliteEngine(options), options)
}
