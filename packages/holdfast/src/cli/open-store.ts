import { existsSync, statSync } from 'node:fs'
import { resolve } from 'node:path'
import { allTables } from '../admin/tables/index.ts'
import { type PgPoolLike, postgres } from '../store/postgres/index.ts'
import { sqlite } from '../store/sqlite/index.ts'
import type { Store } from '../store/store.ts'
import { CliError, usageError } from './cli-error.ts'
import { EXIT, type Invocation, type OptionSpec, textValue } from './command.ts'
import { loadDriver } from './load-driver.ts'
import { checkInstalledRevisions } from './revisions.ts'
import { loadSqlite } from './sqlite-driver.ts'

export const STORE_OPTIONS: Readonly<Record<string, OptionSpec>> = {
  store: {
    type: 'string',
    value: 'URL',
    summary: 'sqlite:PATH or postgres://…; default: the environment variable HOLDFAST_STORE',
  },
  prefix: {
    type: 'string',
    value: 'TEXT',
    summary: 'the prefix of the table names; default holdfast_',
  },
  schema: { type: 'string', value: 'NAME', summary: 'PostgreSQL schema that holds the tables' },
}

type StoreAddress =
  | { readonly kind: 'sqlite'; readonly path: string }
  | { readonly kind: 'postgres'; readonly url: string }

/** A store with its file path or pool. `label` is the address to print, with the password removed. */
export type OpenedStore = { readonly store: Store; readonly label: string } & (
  | { readonly kind: 'sqlite'; readonly path: string }
  | { readonly kind: 'postgres'; readonly pool: PgPool }
)

/** Adds the `pg` method that only the command line needs. */
export interface PgPool extends PgPoolLike {
  end(): Promise<void>
}

/** The default pool size. `doctor` needs two concurrent connections to detect a proxy. */
const POOL_MAX = 3
const CONNECT_MS = 8_000

/**
 * Opens the store that the options select, calls `use`, and closes the store.
 * @throws CliError if the address is invalid or the driver is missing
 * @throws CliError if the SQLite file does not exist, unless `create` is set
 * @throws SCHEMA_REVISION if tables are too old or too new for this version, unless `anyRevision` is set
 */
export async function withStore<T>(
  invocation: Invocation,
  use: (opened: OpenedStore) => Promise<T>,
  {
    create = false,
    anyRevision = false,
    maxPool = POOL_MAX,
  }: { create?: boolean; anyRevision?: boolean; maxPool?: number } = {},
): Promise<T> {
  const address = storeAddress(invocation)
  const opened =
    address.kind === 'sqlite'
      ? await openSqlite(address, invocation, create)
      : await openPostgres(address, invocation, maxPool)
  try {
    if (!anyRevision) await checkInstalledRevisions(opened.store, allTables)
    return await use(opened)
  } finally {
    await opened.store.close()
    if (opened.kind === 'postgres') await opened.pool.end()
  }
}

/** Opens an additional PostgreSQL store, such as a two-phase participant. The caller must close it. */
export async function openStoreAt(
  url: string,
  invocation: Invocation,
): Promise<{ store: Store; close(): Promise<void> }> {
  const opened = await openPostgres({ url }, invocation)
  return {
    store: opened.store,
    close: async () => {
      if (opened.kind === 'postgres') await opened.pool.end()
    },
  }
}

/** Returns a store for generating SQL. It has the right dialect and table names, but cannot connect. */
export function unconnectedStore(invocation: Invocation): Store {
  const never = (): never => {
    throw new Error('this store only generates SQL and cannot connect')
  }
  return storeAddress(invocation).kind === 'sqlite'
    ? sqlite({ open: never, ...sqliteNames(invocation) })
    : postgres({ connect: never }, postgresNames(invocation))
}

/** Parses --store or HOLDFAST_STORE. The errors for an invalid address never contain the password. */
export function storeAddress(invocation: Invocation): StoreAddress {
  const option = textValue(invocation, 'store')
  const text = option ?? invocation.io.env.HOLDFAST_STORE
  if (text === undefined || text === '') {
    throw usageError(
      'no store is specified: pass --store sqlite:PATH or --store postgres://…, or set HOLDFAST_STORE',
    )
  }
  if (/^postgres(ql)?:\/\//i.test(text)) return { kind: 'postgres', url: text }
  const path = /^sqlite:(?:\/\/(?=\/))?(.+)$/i.exec(text)?.[1]
  if (path === ':memory:') {
    throw usageError('"sqlite::memory:" would be a new, empty database; pass the path of a file')
  }
  if (path !== undefined) return { kind: 'sqlite', path: resolve(path) }
  if (/^sqlite:/i.test(text))
    throw usageError('an SQLite address needs the path of a file, such as sqlite:shop.db')
  const scheme = /^[a-z][a-z0-9+.-]*:/i.exec(text)?.[0]
  throw usageError(
    `${option === undefined ? 'HOLDFAST_STORE' : '--store'} must begin with sqlite: or postgres://, got ${
      scheme === undefined ? 'an address without a scheme (for a file, write sqlite:PATH)' : `"${scheme}"`
    }`,
  )
}

async function openSqlite(
  { path }: { path: string },
  invocation: Invocation,
  create: boolean,
): Promise<OpenedStore> {
  if (!create && !existsSync(path)) {
    throw new CliError(
      'STORE_UNAVAILABLE',
      EXIT.unreachable,
      `there is no file ${path}: check the path, or create the database with "holdfast migrate"`,
    )
  }
  if (existsSync(path) && !statSync(path).isFile()) throw usageError(`${path} is not a file`)
  const open = await loadSqlite()
  const store = sqlite({ open: () => open(path), ...sqliteNames(invocation) })
  return { kind: 'sqlite', store, path, label: `sqlite:${path}` }
}

async function openPostgres(
  { url }: { url: string },
  invocation: Invocation,
  max = POOL_MAX,
): Promise<OpenedStore> {
  const { Pool } = await loadPg()
  const pool = new Pool({
    connectionString: url,
    max,
    connectionTimeoutMillis: CONNECT_MS,
    application_name: 'holdfast-cli',
  })
  // Prepared statements can fail behind a pooling proxy, and gain little in a short command.
  const store = postgres(pool, { prepare: false, ...postgresNames(invocation) })
  return { kind: 'postgres', store, pool, label: withoutPassword(url) }
}

interface PgDriver {
  readonly Pool: new (options: object) => PgPool
}

/** @throws CliError if `pg` is not installed */
function loadPg(): Promise<PgDriver> {
  return loadDriver<PgDriver>('pg', 'PostgreSQL')
}

function sqliteNames(invocation: Invocation): { prefix?: string } {
  if (textValue(invocation, 'schema') !== undefined)
    throw usageError('--schema is for PostgreSQL; with SQLite, use --prefix instead')
  const prefix = textValue(invocation, 'prefix')
  return prefix === undefined ? {} : { prefix }
}

function postgresNames(invocation: Invocation): { prefix?: string; schema?: string } {
  const prefix = textValue(invocation, 'prefix')
  const schema = textValue(invocation, 'schema')
  return { ...(prefix === undefined ? {} : { prefix }), ...(schema === undefined ? {} : { schema }) }
}

function withoutPassword(url: string): string {
  try {
    const parsed = new URL(url)
    parsed.password = ''
    parsed.search = ''
    return parsed.href
  } catch {
    return 'postgres://…'
  }
}
