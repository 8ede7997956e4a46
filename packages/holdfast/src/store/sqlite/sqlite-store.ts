import * as v from 'valibot'
import {
  count,
  durationMs,
  type EntriesOf,
  functionOf,
  oneOf,
  resolveOptions,
} from '../../core/validation/option-schemas.ts'
import { createStore, type StoreOptions, storeEntries } from '../create-store.ts'
import { poolOfStore } from '../pool-of.ts'
import type { Store } from '../store.ts'
import type { SqliteDatabaseLike } from './sqlite-client.ts'
import { SqliteEngine } from './sqlite-engine.ts'

export interface SqliteOptions extends Omit<StoreOptions, 'schema'> {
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
}

const { schema: _, ...entries } = storeEntries
const Options = v.object({
  ...entries,
  open: functionOf<SqliteOptions['open']>(),
  busyTimeoutMs: v.optional(durationMs(), 5_000),
  maxReaders: v.optional(count(1, 64), 4),
  synchronous: v.optional(oneOf('full', 'normal'), 'full'),
} satisfies EntriesOf<SqliteOptions>)

/**
 * Returns a store on one SQLite file. Several processes can share the file. Writers run one at a time.
 * @throws CONFIG_INVALID
 */
export function sqlite(given: SqliteOptions): Store {
  const options = resolveOptions('sqlite', Options, given)
  const store = createStore(new SqliteEngine(options), options)
  poolOfStore.set(store, { open: options.open })
  return store
}
