/** Clones of the race's PostgreSQL database, one for each worker. */

import { randomBytes } from 'node:crypto'
import { HoldfastError } from '../../core/errors.ts'
import { quoteName } from '../../core/quote-name.ts'
import type { PoolLike, RawClient } from '../intercept-pg.ts'
import { openControl } from '../pg-control-connection.ts'
import { realNow } from '../virtual-globals.ts'
import { type PgClientClass, type PgRedirect, pgAddressOf } from './redirect-pg.ts'

/** The database clones, one for each worker. They exist until `drop` is called. */
export interface Clones<Redirect> {
  readonly redirects: readonly Redirect[]
  /** Drops the clones, even if sessions are still connected. */
  drop(): Promise<void>
}

/**
 * This advisory lock prevents one search from dropping the new clones of another search. A new clone looks
 * abandoned until its first session connects.
 */
const CLONE_LOCK = 0x52414345
/** How long to wait for another search to release `CLONE_LOCK`. */
const CLONE_LOCK_WAIT_MS = 60_000
const POLL_MS = 200

type Pool = PoolLike & { readonly options: object }

/**
 * Creates `count` clones of the pool's database. Closes the pool's idle connections first, because PostgreSQL
 * cannot copy a database that is in use. The first clone is the template for the other clones. One session
 * stays open in each clone, so that other searches do not drop it.
 *
 * @throws RACE_CLONE_FAILED if the role lacks a privilege or other sessions use the database
 */
export async function clonePg(pool: Pool, count: number): Promise<Clones<PgRedirect>> {
  await closeIdle(pool)
  const from = pgAddressOf(pool.Client as unknown as PgClientClass, pool.options)
  const created: string[] = []
  const keepers: RawClient[] = []
  const drop = async (): Promise<void> => {
    await Promise.allSettled(keepers.map((keeper) => keeper.end()))
    if (created.length > 0) await withSession(pool, (server) => dropAll(server, created))
  }
  try {
    await withCloneLock(pool, async (server) => {
      const { rows } = await server.query(
        'select oid::bigint::text as oid from pg_catalog.pg_database where datname = current_database()',
      )
      const prefix = `holdfast_race_${rows[0].oid}_`
      await dropAbandoned(server, prefix)
      const run = randomBytes(4).toString('hex')
      for (let at = 0; at < count; at += 1) {
        const name = `${prefix}${run}_${at}`
        await create(server, name, created[0] ?? from.database)
        created.push(name)
        await copySettings(server, name)
      }
      for (const name of created) keepers.push(await markInUse(pool, name))
    })
  } catch (error) {
    await drop().catch(() => {})
    throw error
  }
  return { redirects: created.map((to) => ({ from, to })), drop }
}

/** Runs `work` in a session on the original database. Other searches cannot clone it during that time. */
async function withSession(pool: Pool, work: (server: RawClient) => Promise<void>): Promise<void> {
  const server = await openControl(pool)
  try {
    await work(server)
  } finally {
    await server.end()
  }
}

/**
 * Runs `work` while holding `CLONE_LOCK`. Disconnects between attempts to get the lock, because the current
 * holder cannot clone the database while this search is connected to it.
 */
async function withCloneLock(pool: Pool, work: (server: RawClient) => Promise<void>): Promise<void> {
  const began = realNow()
  for (let done = false; !done; ) {
    if (realNow() - began > CLONE_LOCK_WAIT_MS) {
      throw new HoldfastError('RACE_CLONE_FAILED', {
        reason: 'timed out waiting for another search to finish cloning the same database',
      })
    }
    await withSession(pool, async (server) => {
      const { rows } = await server.query('select pg_try_advisory_lock($1) as mine', [CLONE_LOCK])
      done = rows[0].mine
      if (done) await work(server)
    })
    if (!done) await new Promise((resolve) => setTimeout(resolve, POLL_MS))
  }
}

async function markInUse(pool: Pool, name: string): Promise<RawClient> {
  const keeper = await openControl(pool, { database: name })
  // The server may stop before this connection is closed, which must not crash the process.
  ;(keeper as unknown as NodeJS.EventEmitter).on('error', () => {})
  return keeper
}

/** Closes the pool's idle connections. `release(true)` makes pg destroy the client. */
async function closeIdle(pool: Pool): Promise<void> {
  const one = pool as unknown as {
    readonly idleCount: number
    connect(): Promise<{ release(destroy: boolean): void }>
  }
  while (one.idleCount > 0) (await one.connect()).release(true)
}

/**
 * Creates a database from a template. Both names are quoted, because DDL cannot have parameters. The server
 * waits up to 5 seconds for other sessions to disconnect from the template.
 */
async function create(server: RawClient, name: string, template: string): Promise<void> {
  try {
    await server.query(`create database ${quoteName(name)} template ${quoteName(template)}`)
  } catch (error) {
    throw new HoldfastError(
      'RACE_CLONE_FAILED',
      { reason: await describeCloneFailure(server, template, error as Error & { code?: string }) },
      {
        cause: error,
      },
    )
  }
}

async function describeCloneFailure(
  server: RawClient,
  template: string,
  { code, message }: Error & { code?: string },
): Promise<string> {
  const prefix = `cannot clone the database "${template}" for a worker`
  if (code === '42501') {
    const { rows } = await server.query(
      'select rolname as role, rolcreatedb or rolsuper as creates from pg_catalog.pg_roles where rolname = current_user',
    )
    const { role, creates } = rows[0]
    return creates
      ? `${prefix}: the role "${role}" does not own that database; run: alter database ${quoteName(template)} owner to ${quoteName(role)}`
      : `${prefix}: the role "${role}" lacks the CREATEDB privilege; run: alter role ${quoteName(role)} createdb (or run without workers)`
  }
  if (code === '55006') {
    // Lists the other sessions, so that the user can end them.
    const { rows } = await server.query(`
      select pid, coalesce(nullif(application_name, ''), 'without a name') as name, coalesce(host(client_addr), 'local') as host
      from pg_catalog.pg_stat_activity where datname = current_database() and pid <> pg_backend_pid() order by pid limit 5`)
    const sessions = rows.map(({ pid, name, host }) => `${pid} (${name}, ${host})`).join(', ')
    return `${prefix} while other sessions use it: end ${sessions === '' ? 'them' : sessions}, or run without workers`
  }
  return `${prefix}: ${message}`
}

/** CREATE DATABASE does not copy settings such as `search_path`, so this function sets them on the clone. */
async function copySettings(server: RawClient, name: string): Promise<void> {
  const { rows } = await server.query(`
    select r.rolname as role, unnest(s.setconfig) as setting
    from pg_catalog.pg_db_role_setting s left join pg_catalog.pg_roles r on r.oid = s.setrole
    where s.setdatabase = (select oid from pg_catalog.pg_database where datname = current_database())`)
  for (const { role, setting } of rows as { role: string | null; setting: string }[]) {
    const at = setting.indexOf('=')
    const [parameter, value] = [setting.slice(0, at), setting.slice(at + 1)]
    const target =
      role === null ? `database ${quoteName(name)}` : `role ${quoteName(role)} in database ${quoteName(name)}`
    // The elements of a list are already quoted. Quoting the whole list would turn it into one element.
    const text = LISTS.has(parameter) ? value : `'${value.replaceAll("'", "''")}'`
    await server.query(`alter ${target} set ${parameter} to ${text}`)
  }
}

/** @see PostgreSQL, variable_is_guc_list_quote of src/bin/pg_dump/dumputils.c */
const LISTS = new Set([
  'local_preload_libraries',
  'search_path',
  'session_preload_libraries',
  'shared_preload_libraries',
  'temp_tablespaces',
  'unix_socket_directories',
])

/** Drops the clones that have no session. They were left by searches that were killed. */
async function dropAbandoned(server: RawClient, prefix: string): Promise<void> {
  const { rows } = await server.query(
    `select datname as name from pg_catalog.pg_database d where starts_with(datname, $1)
       and not exists (select from pg_catalog.pg_stat_activity a where a.datid = d.oid)`,
    [prefix],
  )
  // A clone that belongs to another role cannot be dropped, and is harmless.
  for (const { name } of rows as { name: string }[]) await dropAll(server, [name]).catch(() => {})
}

/** FORCE ends the sessions that a killed worker left behind. It requires PostgreSQL 13. */
async function dropAll(server: RawClient, names: readonly string[]): Promise<void> {
  for (const name of names) await server.query(`drop database if exists ${quoteName(name)} with (force)`)
}
