import * as v from 'valibot'
import { requireTestedVersion } from '../core/tested-versions.ts'
import { checkArguments } from '../core/validation/arguments.ts'
import { isMalformed, parseConnectionString, whyMalformed } from '../core/validation/connection-string.ts'
import { count, durationMs, type EntriesOf, oneOf } from '../core/validation/option-schemas.ts'
import type { PgPoolLike } from '../store/postgres/postgres-client.ts'
import { PostgresEngine } from '../store/postgres/postgres-engine.ts'
import { SqliteEngine, type SqliteOptions } from '../store/sqlite/sqlite-engine.ts'
import type { OwnTransaction } from '../store/store.ts'
import { requireDriver } from './drivers/require-driver.ts'
import { sqliteDriver } from './drivers/sqlite-library.ts'
import {
  assembleHoldfast,
  type Holdfast,
  HoldfastOptions,
  NEEDS_SCHEMAS,
  resolveHoldfastOptions,
} from './holdfast.ts'

export interface ConnectOptions
  extends HoldfastOptions,
    Pick<SqliteOptions, 'synchronous' | 'busyTimeoutMs'> {
  /** PostgreSQL only. The size of the pool. Default 10. */
  readonly maxConnections?: number | undefined
}

/** Connects Holdfast to the SQLite file `holdfast.db` in the current folder. */
export function holdfast(): Holdfast<OwnTransaction>
/**
 * Connects Holdfast to a database, for applications without a database library. `tx` is Holdfast's own
 * transaction, with `query`, `execute` and the `sql` tag. If you use a library, import `holdfast` from its
 * entry point instead, such as `holdfast/drizzle`.
 *
 * The connection string is `postgres://…` (needs the package `pg`) or `sqlite:FILE`.
 * Connections open on first use.
 *
 * Two SQLite libraries in one process lose commits if they open the same file. If your process has loaded exactly one of
 * `libsql`, `better-sqlite3` and `node:sqlite` before the first connection, Holdfast therefore uses that one. If
 * your own code opens the file too, it is safer to pass your connection to `holdfast/sqlite`.
 *
 * @throws CONFIG_INVALID if the connection string is undefined, so that an unset variable never selects a local file
 * @throws UNSUPPORTED with the install line if `pg` is missing
 * @example
 * ```ts
 * const hf = holdfast(process.env.DATABASE_URL)
 * await hf.transaction((tx) => tx.execute(sql`insert into orders (id) values (${id})`))
 * ```
 */
export function holdfast(url: string | undefined, options?: ConnectOptions): Holdfast<OwnTransaction>
export function holdfast(
  ...given: [] | [url: string | undefined, options?: ConnectOptions | undefined]
): Holdfast<OwnTransaction> {
  const [url, options = {}] = given.length === 0 ? ['sqlite:holdfast.db'] : given
  // The message never quotes the connection string, which may contain a password.
  checkArguments('holdfast', isAddress(url))
  const address = parseConnectionString(url as string)
  const isSqlite = address?.kind === 'sqlite'
  const { maxConnections, synchronous, busyTimeoutMs, ...rest } = resolveHoldfastOptions(
    'holdfast',
    Options,
    options,
    { schema: isSqlite && NEEDS_SCHEMAS },
  )
  if (isSqlite) return onSqlite(address.path, { synchronous, busyTimeoutMs }, rest)
  requireTestedVersion('pg')
  const { Pool } = requireDriver<{ Pool: new (options: object) => OwnPool }>(
    'pg',
    'PostgreSQL needs the package pg',
  )
  const pool = new Pool({ connectionString: url, max: maxConnections, allowExitOnIdle: true })
  pool.on?.('error', () => {}) // the pool discards an idle connection that breaks
  const endPool = async () => (pool.ending ? undefined : pool.end())
  return assembleHoldfast(new PostgresEngine(pool, rest.prepare), rest, endPool)
}

function onSqlite(
  path: string,
  settings: Omit<SqliteOptions, 'open'>,
  options: v.InferOutput<typeof HoldfastOptions>,
): Holdfast<OwnTransaction> {
  const open = () => new (sqliteDriver())(path)
  return assembleHoldfast<OwnTransaction>(new SqliteEngine({ ...settings, open }), options)
}

const Options = v.object({
  ...HoldfastOptions.entries,
  maxConnections: v.optional(count(1, 10_000), 10),
  synchronous: v.optional(oneOf('full', 'normal')),
  busyTimeoutMs: v.optional(durationMs()),
} satisfies EntriesOf<ConnectOptions>)

interface OwnPool extends PgPoolLike {
  readonly ending: boolean
  end(): Promise<void>
}

function isAddress(url: unknown): true | string {
  if (url === undefined || url === '')
    return 'the connection string is undefined or empty; check your environment variable'
  if (typeof url !== 'string')
    return 'for a database library, import holdfast from its entry point, such as holdfast/drizzle'
  if (isMalformed(url)) return `the connection string ${whyMalformed(url)}`
  return (
    parseConnectionString(url) !== undefined || 'the connection string must be postgres://… or sqlite:FILE'
  )
}
