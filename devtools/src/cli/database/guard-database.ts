/** Keeps race tests from running on the wrong database, because their setup code deletes rows. */

import {
  CliError,
  EXIT,
  type Invocation,
  isMalformed,
  storeAddress,
  textValue,
  usageError,
  whyMalformed,
} from 'holdfast/internal/cli'
import type { Race } from '../../race/index.ts'
import type { RawClient } from '../../race/postgres/intercept-pg.ts'
import { openControl } from '../../race/postgres/pg-control-connection.ts'
import { findRacePool, type RacePool } from './race-pool.ts'

/** The server and database of a `pg` client. These fields are set before the client connects. */
interface Address {
  readonly host?: string
  readonly port?: number | string
  readonly database?: string
}

interface GuardedDatabase {
  /** The database's name in messages, for example `"shop" on 127.0.0.1:5432`. */
  readonly name: string
  /** Removes the test data. Empties the database if it started empty. */
  clear(): Promise<void>
}

/** Lists the application's tables. Excludes the tables of extensions, migration tools and Holdfast. */
const TABLES = `
  select format('%I.%I', n.nspname, c.relname) as name
  from pg_class c
  join pg_namespace n on n.oid = c.relnamespace
  where c.relkind in ('r', 'p')
    and not c.relispartition
    and n.nspname !~ '^(pg_|information_schema)'
    and c.relname !~* '((^|_)migration|^sequelizemeta$|^pgmigrations$|schema_history|^holdfast_|^typeorm_metadata|databasechangelog)'
    and not exists (
      select from pg_depend d
      where d.classid = 'pg_class'::regclass and d.objid = c.oid and d.deptype = 'e'
    )
  order by 1`

/**
 * Checks that the race tests are allowed to change their databases, and returns the databases.
 *
 * A forgotten environment variable or .env file could point the tests at real data. The user must therefore
 * confirm a database that has rows with --store.
 *
 * @throws CliError if a database is not confirmed; no row has been changed
 */
export async function guardDatabases(
  races: readonly Race[],
  invocation: Invocation,
  temporaryUrl: string | undefined,
): Promise<GuardedDatabase[]> {
  const pools = new Map<string, RacePool>()
  for (const race of races) {
    const pool = findRacePool(race)
    if (pool === undefined) continue
    const { connectionString } = pool.options as { connectionString?: string }
    if (isMalformed(connectionString))
      throw usageError(`the connection string of the pool ${whyMalformed(connectionString)}`)
    pools.set(addressOf(new pool.Client(pool.options)), pool)
  }
  const confirmed = confirmedAddress([...pools.values()][0], invocation, temporaryUrl)
  const guarded: GuardedDatabase[] = []
  for (const [address, pool] of pools) guarded.push(await guard(address, pool, address === confirmed))
  return guarded
}

async function guard(name: string, pool: RacePool, isConfirmed: boolean): Promise<GuardedDatabase> {
  const full = await withClient(pool, readFilledTables)
  if (full.length > 0 && !isConfirmed) throw databaseNotEmptyError(name, full)
  return {
    name,
    async clear() {
      if (full.length > 0) return
      await withClient(pool, async (client) => {
        const filled = await readFilledTables(client)
        if (filled.length > 0) await client.query(`truncate ${filled.join(', ')} restart identity cascade`)
      })
    },
  }
}

/** Returns the tables that have rows. */
async function readFilledTables(client: RawClient): Promise<readonly string[]> {
  const names = (await client.query(TABLES)).rows.map(({ name }) => String(name))
  if (names.length === 0) return []
  const exist = names.map((name, at) => `exists (select from ${name}) as t${at}`)
  const [row] = (await client.query(`select ${exist.join(', ')}`)).rows
  return names.filter((_, at) => row[`t${at}`] === true)
}

function databaseNotEmptyError(name: string, tables: readonly string[]): CliError {
  const shown = tables.slice(0, 3).map((table) => table.replace(/^public\./, ''))
  const rest = tables.length > shown.length ? ` and ${tables.length - shown.length} more tables` : ''
  const where = tables.length === 0 ? '' : ` (${shown.join(', ')}${rest})`
  return new CliError(
    'DATABASE_NOT_EMPTY',
    EXIT.unreachable,
    `the database ${name} holds rows${where}, and a search changes and deletes rows: ` +
      'use an empty database, or confirm this database with --store postgres://…',
  )
}

async function withClient<T>(pool: RacePool, use: (client: RawClient) => Promise<T>): Promise<T> {
  const client = await openControl(pool as unknown as Parameters<typeof openControl>[0])
  try {
    return await use(client)
  } finally {
    await client.end()
  }
}

function addressOf(client: unknown): string {
  const { host, port, database } = client as Address
  return `"${database}" on ${host}:${port}`
}

/** Returns the address of the temporary server or of --store. Tests are allowed to change this database. */
function confirmedAddress(
  pool: RacePool | undefined,
  invocation: Invocation,
  temporaryUrl: string | undefined,
): string | undefined {
  if (pool !== undefined && temporaryUrl !== undefined)
    return addressOf(new pool.Client({ connectionString: temporaryUrl }))
  if (pool === undefined || !/^postgres(ql)?:/.test(textValue(invocation, 'store') ?? '')) return undefined
  const address = storeAddress(invocation)
  if (address.kind !== 'postgres') return undefined
  return addressOf(new pool.Client({ connectionString: address.url }))
}
