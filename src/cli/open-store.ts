import { existsSync, statSync } from 'node:fs'
import { resolve } from 'node:path'
import { readDatabase } from '../admin/queries/database.ts'
import { sqliteDriver } from '../api/drivers/sqlite-library.ts'
import { isHoldfastError } from '../core/errors/errors.ts'
import {
  type DatabaseAddress,
  isMalformed,
  parseConnectionString,
  whyMalformed,
} from '../core/validation/connection-string.ts'
import { createStore } from '../store/create-store.ts'
import { DEFAULT_SCHEMA } from '../store/migrations/private-schema.ts'
import type { PgPoolLike } from '../store/postgres/postgres-client.ts'
import { PostgresEngine } from '../store/postgres/postgres-engine.ts'
import { sql } from '../store/sql/sql.ts'
import { SqliteEngine } from '../store/sqlite/sqlite-engine.ts'
import type { Store } from '../store/store.ts'
import { lacksTables, requireSchema } from '../store/transaction/schema-check.ts'
import { CliError, usageError } from './cli-error.ts'
import { EXIT, hasFlag, type Invocation, type OptionSpec, textValue } from './command.ts'
import {
  CONFIG_OPTION,
  type ConfiguredStore,
  findConfig,
  NEEDS_SHARDS,
  selectedStore,
  withConfig,
} from './config.ts'
import { loadDriver } from './load-driver.ts'
import { readEnvFile } from './read-text.ts'
import { terminalText } from './terminal-text.ts'

export const STORE_OPTIONS: Readonly<Record<string, OptionSpec>> = {
  store: {
    type: 'string',
    value: 'URL',
    summary:
      'the connection string, sqlite:PATH or postgres://…; default: HOLDFAST_STORE, then holdfast.config.ts, then DATABASE_URL',
  },
  schema: {
    type: 'string',
    value: 'NAME',
    summary: 'the PostgreSQL schema of the tables; default: HOLDFAST_SCHEMA, else the only one that has them',
  },
  config: CONFIG_OPTION,
  shard: {
    type: 'string',
    value: 'NAME',
    summary: 'the shard to use, from createShards in holdfast.config.ts',
  },
}

/**
 * A store with its file path or pool. The store of holdfast.config.ts has no pool. `label` is the connection
 * string to print, with the password removed.
 */
export type OpenedStore = Omit<ConfiguredStore, 'file'> & { readonly label: string } & (
    | { readonly kind: 'sqlite'; readonly path: string }
    | { readonly kind: 'postgres'; readonly pool?: PgPool }
  )

/** Adds the `pg` method that only the command line needs. */
export interface PgPool extends PgPoolLike {
  end(): Promise<void>
}

/** The default pool size. `doctor` needs two concurrent connections to detect a proxy. */
const POOL_MAX = 3
const CONNECT_MS = 8_000

/**
 * Opens the store that the options select, calls `use`, and closes the store. Names the store on standard error,
 * unless `isNamed` says that the command's own output does.
 * @throws CliError if the address is invalid or the driver is missing
 * @throws CliError if the SQLite file does not exist, unless `create` is set
 * @throws SCHEMA_VERSION_MISMATCH if tables are too old or too new for this version, unless `anyVersion` is set
 */
export async function withStore<T>(
  invocation: Invocation,
  use: (opened: OpenedStore) => Promise<T>,
  options: StoreUse = {},
): Promise<T> {
  const { create = false, maxPool = POOL_MAX, mayBeDown = false } = options
  const checked = (opened: OpenedStore): Promise<T> => checkStore(invocation, opened, options).then(use)
  const file = configFile(invocation)
  if (file !== undefined)
    return withConfig(file, (config) =>
      selectedStore(invocation, config).then(describeDatabase).then(checked),
    )
  if (textValue(invocation, 'shard') !== undefined) throw usageError(NEEDS_SHARDS)
  const address = storeAddress(withApplicationAddress(invocation))
  const opened =
    address.kind === 'sqlite'
      ? openSqlite(address, invocation, create)
      : await openPostgres(address, invocation, maxPool, mayBeDown)
  try {
    return await checked(opened)
  } finally {
    await opened.store.close()
    if (opened.kind === 'postgres') await opened.pool?.end()
  }
}

export interface StoreUse {
  readonly isNamed?: boolean
  readonly create?: boolean
  readonly anyVersion?: boolean
  readonly maxPool?: number
  readonly mayBeDown?: boolean
}

export async function checkStore(
  invocation: Invocation,
  opened: OpenedStore,
  { isNamed, anyVersion }: StoreUse,
): Promise<OpenedStore> {
  if (!isNamed && !hasFlag(invocation, 'json')) invocation.io.err(terminalText([opened.label], invocation.io))
  opened.store.schemaCheck.state = anyVersion ? 'passed' : 'due'
  if (!anyVersion)
    await requireSchema(opened.store).catch((error: unknown) => {
      // Some commands work without tables, or wait for them.
      if (!lacksTables(error)) throw error
    })
  return opened
}

/**
 * Returns the config file that selects the store. Returns undefined if --store or HOLDFAST_STORE selects it
 * instead, so that no application code is loaded.
 */
export function configFile(invocation: Invocation): string | undefined {
  const store = textValue(invocation, 'store')
  const config = textValue(invocation, 'config')
  if (store !== undefined && config !== undefined)
    throw usageError('--store and --config cannot be used together')
  if (config === undefined && (store !== undefined || invocation.io.env.HOLDFAST_STORE)) return undefined
  const file = findConfig(invocation)
  if (file !== undefined && textValue(invocation, 'schema') !== undefined)
    throw usageError(`--schema needs --store, because ${file} has its own schema`)
  return file
}

/** Asks the database for its name, so that the operator sees which database the environment has selected. */
export async function describeDatabase({ file, store, shard }: ConfiguredStore): Promise<OpenedStore> {
  const { name, label } = await readDatabase(store)
  const named = shard
    ? { store, shard, label: `store "${shard.name}": ${label}` }
    : { store, label: `${label} (${file})` }
  return store.dialect.name === 'sqlite'
    ? { ...named, kind: 'sqlite', path: name }
    : { ...named, kind: 'postgres' }
}

/**
 * Without --store and HOLDFAST_STORE, finds the connection string as most applications do: in DATABASE_URL or
 * `.env`.
 */
export function withApplicationAddress(invocation: Invocation): Invocation {
  const { io } = invocation
  if (io.env.HOLDFAST_STORE || textValue(invocation, 'store') !== undefined) return invocation
  const saved = readEnvFile()
  const url = io.env.DATABASE_URL ?? saved.DATABASE_URL
  const HOLDFAST_STORE =
    saved.HOLDFAST_STORE ?? (/^(?:postgres(?:ql)?|sqlite):/i.test(url ?? '') ? url : undefined)
  return { ...invocation, io: { ...io, env: { ...io.env, HOLDFAST_STORE } } }
}

function givenSchema(invocation: Invocation): string | undefined {
  return textValue(invocation, 'schema') ?? (invocation.io.env.HOLDFAST_SCHEMA || undefined)
}

/** Opens an additional PostgreSQL store, such as a two-phase participant. The caller must close it. */
export async function openStoreAt(
  url: string,
  invocation: Invocation,
): Promise<{ store: Store; close(): Promise<void> }> {
  // Do not fail if the participant is down. The command lists all unreachable participants later.
  const opened = await openPostgres({ url }, invocation, POOL_MAX, true)
  return {
    store: opened.store,
    close: async () => {
      if (opened.kind === 'postgres') await opened.pool?.end()
    },
  }
}

/** Calls `use` with a store that has the right dialect and table names, without connecting it. */
export async function withUnconnectedStore<T>(invocation: Invocation, use: (store: Store) => T): Promise<T> {
  const dialect = textValue(invocation, 'dialect')
  if (dialect !== undefined && dialect !== 'postgres' && dialect !== 'sqlite')
    throw usageError('--dialect must be postgres or sqlite')
  const file = dialect === undefined ? configFile(invocation) : undefined
  if (file !== undefined)
    return withConfig(file, async (config) => use((await selectedStore(invocation, config)).store))
  const never = (): never => {
    throw new Error('this store only generates SQL and cannot connect')
  }
  if ((dialect ?? storeAddress(withApplicationAddress(invocation)).kind) === 'postgres')
    return use(
      createStore(new PostgresEngine({ connect: never }), {
        schema: givenSchema(invocation) ?? DEFAULT_SCHEMA,
      }),
    )
  refuseSchema(invocation)
  return use(createStore(new SqliteEngine({ open: never })))
}

/** Parses --store or HOLDFAST_STORE. The errors for an invalid connection string never contain the password. */
export function storeAddress(invocation: Invocation): DatabaseAddress {
  const option = textValue(invocation, 'store')
  const text = option ?? invocation.io.env.HOLDFAST_STORE
  if (text === undefined || text === '') {
    throw usageError(
      'no store is specified: pass --store sqlite:PATH or --store postgres://…, ' +
        'set HOLDFAST_STORE or DATABASE_URL, or create holdfast.config.ts',
    )
  }
  if (isMalformed(text)) throw usageError(`the connection string ${whyMalformed(text)}`)
  const address = parseConnectionString(text)
  if (address?.kind === 'postgres') return address
  if (address?.path === ':memory:') {
    throw usageError('"sqlite::memory:" would be a new, empty database; pass the path of a file')
  }
  if (address !== undefined) return { ...address, path: resolve(address.path) }
  if (/^sqlite:/i.test(text))
    throw usageError('an SQLite connection string needs the path of a file, such as sqlite:shop.db')
  const scheme = /^[a-z][a-z0-9+.-]*:/i.exec(text)?.[0]
  throw usageError(
    `${option === undefined ? 'HOLDFAST_STORE' : '--store'} must begin with sqlite: or postgres://, got ${
      scheme === undefined
        ? 'a connection string without a scheme (for a file, write sqlite:PATH)'
        : `"${scheme}"`
    }`,
  )
}

function openSqlite({ path }: { path: string }, invocation: Invocation, create: boolean): OpenedStore {
  refuseSchema(invocation)
  if (!create && !existsSync(path)) {
    throw new CliError(
      'STORE_UNAVAILABLE',
      EXIT.unreachable,
      `there is no file ${path}: check the path, or create the database with "holdfast migrate"`,
    )
  }
  if (existsSync(path) && !statSync(path).isFile()) throw usageError(`${path} is not a file`)
  const store = createStore(new SqliteEngine({ open: () => new (sqliteDriver())(path) }))
  return { kind: 'sqlite', store, path, label: `sqlite:${path}` }
}

async function openPostgres(
  { url }: { url: string },
  invocation: Invocation,
  max = POOL_MAX,
  mayBeDown = false,
): Promise<OpenedStore> {
  const { Pool } = await loadPg()
  const pool = new Pool({
    connectionString: url,
    max,
    connectionTimeoutMillis: CONNECT_MS,
    application_name: 'holdfast-cli',
  })
  // Prepared statements can fail behind a pooling proxy, and gain little in a short command.
  const storeIn = (schema: string): Store => createStore(new PostgresEngine(pool, false), { schema })
  const given = givenSchema(invocation)
  const schema =
    given ??
    (await findSchema(storeIn(DEFAULT_SCHEMA)).catch(async (error: unknown) => {
      if (mayBeDown && isHoldfastError(error, 'STORE_UNAVAILABLE')) return DEFAULT_SCHEMA
      await pool.end()
      throw error
    }))
  const label = `${withoutPassword(url)}, schema "${schema}"`
  return { kind: 'postgres', store: storeIn(schema), pool, label }
}

/**
 * Returns the only schema that has Holdfast's tables, or the default if none has. Otherwise a forgotten --schema
 * would lead the operator to create a second, empty set of tables, on which every health check passes.
 */
async function findSchema(probe: Store): Promise<string> {
  await using store = probe
  const rows = await store.read<{ name: string }>(sql`
    select nspname::text as name
    from pg_class c
    join pg_namespace n on n.oid = relnamespace
    where relname = ${store.tableName('schema')}
      and relkind = 'r'
    order by 1`)
  const names = rows.map(({ name }) => name)
  if (names.length <= 1) return names[0] ?? DEFAULT_SCHEMA
  throw usageError(`Holdfast's tables are in several schemas (${names.join(', ')}): choose one with --schema`)
}

interface PgDriver {
  readonly Pool: new (options: object) => PgPool
}

/** @throws CliError if `pg` is not installed */
function loadPg(): Promise<PgDriver> {
  return loadDriver<PgDriver>('pg', 'PostgreSQL')
}

function refuseSchema(invocation: Invocation): void {
  if (textValue(invocation, 'schema') !== undefined) throw usageError('--schema is for PostgreSQL')
}

export function printAddress(address: DatabaseAddress): string {
  return address.kind === 'sqlite' ? `sqlite:${address.path}` : withoutPassword(address.url)
}

function withoutPassword(url: string): string {
  try {
    const parsed = new URL(url)
    parsed.password = ''
    parsed.search = ''
    parsed.hash = '' // can contain part of a password, as in `?password=a#b`
    return parsed.href
  } catch {
    return 'postgres://…'
  }
}
