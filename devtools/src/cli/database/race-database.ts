/** Chooses the database for race tests. Starts a temporary server if the user has not configured one. */
import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { type AddressInfo, createServer, type Server } from 'node:net'
import { readTextFile } from 'holdfast/internal'
import { CliError, EXIT, type Invocation, storeAddress, textValue, usageError } from 'holdfast/internal/cli'
import { findPostgres, HOW_TO_INSTALL } from '../../postgres/binaries.ts'
import type { Race } from '../../race/index.ts'
import { type CommandPostgres, type ServerOptions, startCommandPostgres } from './command-postgres.ts'
import { findRacePool, type RacePool } from './race-pool.ts'

/** The value of `--store` that selects a temporary server, regardless of the environment. */
export const TEMPORARY = 'temporary'

interface RaceFileDatabase {
  /** The temporary server's connection string. Only this run uses that server, so its rows are safe to delete. */
  readonly temporaryUrl?: string
  /** Starts the temporary server, if there is one. */
  start?(): Promise<void>
  /** Starts the temporary server if a test needs it. Call this after loading the test file. */
  ready(races: readonly Race[]): Promise<void>
  /** Returns a clearer error if the file failed to load because no database was running. */
  explain(error: unknown): unknown
  stop(): Promise<void>
}

/** The environment variables that tell a PostgreSQL client where to connect. */
const PG_NAMES = ['PGHOST', 'PGPORT', 'PGDATABASE', 'PGUSER']
/** If any of these variables is set, the user has configured a database. PGPASSWORD does not count. */
const NAMES = ['DATABASE_URL', ...PG_NAMES]

/**
 * Points DATABASE_URL, PGHOST and related variables to the database for the search. The order of preference
 * is `--store`, the existing environment, and a temporary server.
 *
 * Call this before loading the race file, whose pools read the environment. `stop` restores the variables.
 *
 * @throws CliError if --store is invalid, or the temporary server cannot be started
 */
export async function prepareDatabase(
  invocation: Invocation,
  options?: ServerOptions,
): Promise<RaceFileDatabase> {
  const store = textValue(invocation, 'store')
  if (store !== undefined && store !== TEMPORARY) {
    const address = storeAddress(invocation)
    if (address.kind === 'sqlite')
      throw usageError('race needs PostgreSQL, not SQLite: pass --store postgres://… or omit --store')
    return existingDatabase(setEnvironment(environmentOf(address.url)))
  }
  if (store === undefined && isNamed(invocation.io.env))
    return existingDatabase(setEnvironment(pgVariablesFromUrl(invocation.io.env)))
  if (findPostgres().next().done) {
    if (store === TEMPORARY) throw databaseMissingError()
    return withoutServer()
  }
  const temporary = await reserve(invocation, options)
  if (store === TEMPORARY) await temporary.start()
  return temporary
}

/**
 * Like `prepareDatabase`, but does not default to a temporary server, because the application may name its database in
 * a configuration file. The user can still ask for a temporary server with --store.
 *
 * @param wasTemporary true if the recording used a temporary server. One is then started unless a database is
 *   configured.
 */
export async function prepareHuntDatabase(
  invocation: Invocation,
  wasTemporary: boolean,
): Promise<RaceFileDatabase> {
  if (wasTemporary || textValue(invocation, 'store') !== undefined)
    return prepareDatabase(invocation, { survivesSignals: true })
  return existingDatabase(setEnvironment(pgVariablesFromUrl(invocation.io.env)))
}

function existingDatabase(restore: () => void): RaceFileDatabase {
  return { ready: async () => {}, explain: (error) => error, stop: async () => restore() }
}

/**
 * The fallback if no database is configured and the server's binaries are missing. Each test must then set
 * an address in its own pool.
 */
function withoutServer(): RaceFileDatabase {
  return {
    async ready(races) {
      if (races.some((race) => hasNoAddress(findRacePool(race)?.options))) throw databaseMissingError()
    },
    explain: (error) => (isConnectionRefused(error) ? databaseMissingError(error) : error),
    stop: async () => {},
  }
}

interface Reserved extends RaceFileDatabase {
  start(): Promise<void>
}

/**
 * Reserves a free port for the temporary server by listening on the port. The listener also detects if a race
 * file connects before the server has started.
 */
async function reserve({ io }: Invocation, options?: ServerOptions): Promise<Reserved> {
  let early = false
  const holder = createServer((socket) => {
    early = true
    socket.destroy()
  })
  await new Promise<void>((resolve, reject) => {
    holder.once('error', reject).listen(0, '127.0.0.1', resolve)
  })
  holder.unref()
  const address = { port: (holder.address() as AddressInfo).port, password: randomBytes(12).toString('hex') }
  const temporaryUrl = `postgres://postgres:${address.password}@127.0.0.1:${address.port}/postgres`
  const restore = setEnvironment(environmentOf(temporaryUrl))
  let server: CommandPostgres | undefined
  const drivers = new Set<RacePool['Client']>()
  const start = async (): Promise<void> => {
    if (server !== undefined) return
    await close(holder)
    server = await startCommandPostgres(address, options)
    io.err(`holdfast: started a temporary ${server.description}\n`)
  }
  return {
    start,
    temporaryUrl,
    async ready(races) {
      const pools = races.flatMap((race) => findRacePool(race) ?? [])
      for (const { Client } of pools) drivers.add(Client)
      if (pools.some((pool) => connectsToPort(pool, address.port))) await start()
    },
    explain: (error) => (early ? connectedTooEarlyError(error) : error),
    async stop() {
      await close(holder)
      for (const driver of drivers) suppressClientErrors(driver, address.port)
      await server?.stop()
      restore()
    },
  }
}

function close(holder: Server): Promise<void> {
  return new Promise((resolve) => holder.close(() => resolve()))
}

/** Returns whether the pool would connect to `port`. Creates a client so that pg resolves the options. */
function connectsToPort({ Client, options }: RacePool, port: number): boolean {
  return Number(new Client(options).port) === port
}

/**
 * Suppresses connection errors when the temporary server stops. A race file might have left a pool open
 * without an `error` listener. An error on that pool would crash the process before the report is printed.
 */
function suppressClientErrors({ prototype }: RacePool['Client'], port: number): void {
  const { emit } = prototype
  prototype.emit = function emitUnlessStopped(event, ...args) {
    return event === 'error' && Number(this.port) === port ? false : emit.call(this, event, ...args)
  }
}

function hasNoAddress(options: Readonly<Record<string, unknown>> | undefined): boolean {
  if (options === undefined) return false
  return ['connectionString', 'host', 'port', 'database', 'user'].every((name) => options[name] === undefined)
}

/**
 * Returns whether the environment configures a database. Also checks the .env file in the current folder,
 * because the test file might load it.
 */
function isNamed(env: Invocation['io']['env']): boolean {
  if (isAnySet(env, NAMES)) return true
  const pattern = new RegExp(`^\\s*(?:export\\s+)?(?:${NAMES.join('|')})\\s*=\\s*\\S`, 'm')
  return existsSync('.env') && pattern.test(readTextFile('.env'))
}

/** Derives the PG* variables from DATABASE_URL if none is set, because `new pg.Pool()` ignores the URL. */
function pgVariablesFromUrl(env: Invocation['io']['env']): Readonly<Record<string, string>> {
  const url = env.DATABASE_URL ?? ''
  if (!/^postgres(ql)?:\/\//.test(url) || !URL.canParse(url) || isAnySet(env, PG_NAMES)) return {}
  return environmentOf(url)
}

function isAnySet(env: Invocation['io']['env'], variables: readonly string[]): boolean {
  return variables.some((name) => (env[name] ?? '') !== '')
}

function environmentOf(url: string): Readonly<Record<string, string>> {
  let parsed: URL
  try {
    parsed = new URL(url)
  } catch (cause) {
    throw usageError('--store is not a valid URL: percent-encode special characters in the password', {
      cause,
    })
  }
  const parts = {
    PGHOST: parsed.hostname,
    PGPORT: parsed.port,
    PGUSER: decodeURIComponent(parsed.username),
    PGPASSWORD: decodeURIComponent(parsed.password),
    PGDATABASE: decodeURIComponent(parsed.pathname.slice(1)),
  }
  return Object.fromEntries(
    Object.entries({ DATABASE_URL: url, ...parts }).filter(([, value]) => value !== ''),
  )
}

/** Sets environment variables, and returns a function that restores their previous values. */
function setEnvironment(values: Readonly<Record<string, string>>): () => void {
  const before = Object.keys(values).map((name) => [name, process.env[name]] as const)
  Object.assign(process.env, values)
  return () => {
    for (const [name, value] of before) {
      if (value === undefined) delete process.env[name]
      else process.env[name] = value
    }
  }
}

/** Also checks `cause`, because the driver's error is wrapped if it occurs while a test file loads. */
function isConnectionRefused(error: unknown): boolean {
  const { code, cause } = error as { code?: unknown; cause?: { code?: unknown } }
  return code === 'ECONNREFUSED' || cause?.code === 'ECONNREFUSED'
}

function databaseMissingError(cause?: unknown): CliError {
  return new CliError(
    'DATABASE_MISSING',
    EXIT.unreachable,
    'no database is specified, and PostgreSQL is not installed: pass --store postgres://… or set DATABASE_URL. ' +
      `For a temporary server, ${HOW_TO_INSTALL}`,
    { cause },
  )
}

function connectedTooEarlyError(cause: unknown): CliError {
  return new CliError(
    'DATABASE_MISSING',
    EXIT.unreachable,
    'the race file connects while it is loaded, but no database is running yet: ' +
      `pass --store ${TEMPORARY} to start a temporary server first, or pass --store postgres://…`,
    { cause },
  )
}
