/**
 * Redirects a command to clones of the user's databases. A database is cloned at the first connection to it. The name
 * of a clone identifies the machine and the process, so that a later hunt can drop the clones of a killed one.
 */
import { hostname } from 'node:os'
import { errorText, HoldfastError } from 'holdfast/internal'
import type { RawClient } from '../../race/postgres/intercept-pg.ts'
import { hasSqlState } from '../../race/refusal.ts'
import { databaseCommandOf } from '../../sql/rewrite.ts'
import { type DatabaseAddress, databaseName, digest } from '../model.ts'
import { connectTo, withClient } from './upstream.ts'

/**
 * A no-op to send instead of a suppressed statement. Empty SQL would not work, because some drivers reject its reply.
 */
export const NO_OPERATION = 'unlisten holdfast'

/**
 * Describes the current database, before it is cloned:
 * - `hasObjects` is true if the user has created a relation, a function or a schema in it.
 * - `template` and `empty` are the options of CREATE DATABASE for a full clone and for an empty one.
 * - `settings` has its settings from ALTER DATABASE and ALTER ROLE, which a clone does not inherit.
 * - `clones` lists the databases whose names start with $1, so that abandoned clones can be dropped.
 */
const SOURCE = `
  select exists (select from pg_class where oid >= 16384)
      or exists (select from pg_proc where oid >= 16384)
      or exists (select from pg_namespace where oid >= 16384) as "hasObjects",
    format('template template0 encoding %L lc_collate %L lc_ctype %L',
      pg_encoding_to_char(encoding), datcollate, datctype) as empty,
    format('template %I', datname) as template,
    array(select unnest(setconfig)
      from pg_db_role_setting
      where setdatabase = d.oid
        and setrole in (0, quote_ident(session_user)::regrole)
      order by setrole) as settings,
    array(select datname::text from pg_database where starts_with(datname, $1)) as clones
  from pg_database d
  where datname = current_database()`

const MISSING: Readonly<Record<string, string>> = {
  '42501': 'its user needs the CREATEDB privilege, and must own it',
  '55006': 'close its other sessions',
}

let count = 0
/** Cloning fails while the source has another session, so clones are made one at a time. */
let last: Promise<unknown> = Promise.resolve()

const prefix = (): string => `holdfast_hunt_${digest(hostname()).slice(0, 8)}_`

export class Clones {
  readonly #sourceOf: (address: DatabaseAddress) => Promise<string | undefined>
  readonly #current = new Map<string, Promise<string>>()
  /** Maps the name of each clone to an address from which the clone can be dropped. */
  readonly #all = new Map<string, DatabaseAddress>()
  /** The clones that were created in place of the command's own CREATE DATABASE, which test runners often send. */
  readonly #created = new Set<string>()
  /** The reason why a clone could not be made. */
  failure: Error | undefined

  constructor(sourceOf: (address: DatabaseAddress) => Promise<string | undefined> = async () => undefined) {
    this.#sourceOf = sourceOf
  }

  /**
   * Returns a new set of clones, which are copied from these clones instead of the user's databases.
   *
   * @param used the database on which the tests were recorded. Tests that create their own database may name it
   *   differently in each run. For such tests, `used` is copied whichever name they connect to.
   */
  derive(used = ''): Clones {
    return new Clones(async (address) =>
      this.#created.has(used) ? used : this.#current.get(databaseName(address)),
    )
  }

  async of(address: DatabaseAddress): Promise<DatabaseAddress> {
    const key = databaseName(address)
    const clone = this.#current.get(key) ?? last.then(() => this.#clone(address))
    if (!this.#current.has(key)) last = clone.catch(() => this.#current.delete(key))
    this.#current.set(key, clone)
    const database = await clone
    return { ...address, database }
  }

  /** From now on, connections to `address` lead to `clone`. */
  replace(address: DatabaseAddress, clone: string): void {
    this.#current.set(databaseName(address), Promise.resolve(clone))
  }

  /**
   * Rewrites CREATE, ALTER and DROP DATABASE, so that they cannot affect the user's databases. Returns undefined for
   * other SQL.
   */
  async confine(sql: string, from: DatabaseAddress): Promise<string | undefined> {
    const command = databaseCommandOf(sql)
    if (command === undefined) return undefined
    const { action, name, template, renamed } = command
    // Ignore a DROP DATABASE, because the search still needs the clone's schema. `drop` removes the clone at the end.
    if (action === 'drop') return NO_OPERATION
    const cloneOf = async (database: string) => (await this.of({ ...from, database })).database
    if (action === 'alter') return renamed(await cloneOf(name))
    const source = template === undefined || template === 'template0' ? template : await cloneOf(template)
    const clone = this.#newName(from)
    this.#created.add(clone)
    this.replace({ ...from, database: name }, clone)
    return renamed(clone, source)
  }

  async drop(): Promise<void> {
    await last
    const drops = [...this.#all].map(async ([name, address]) => {
      const client = await connectTo({ ...address, database: 'postgres' }).catch(() => connectTo(address))
      await client.query(`drop database if exists ${name} with (force)`).finally(() => client.end())
    })
    this.#all.clear()
    // Ignore failures. The next hunt drops any clones that remain.
    await Promise.allSettled(drops)
  }

  #newName(address: DatabaseAddress): string {
    const name = `${prefix()}${process.pid}_${++count}`
    this.#all.set(name, address)
    return name
  }

  async #clone(address: DatabaseAddress): Promise<string> {
    const source = { ...address, database: (await this.#sourceOf(address)) ?? address.database }
    return withClient(source, async (client) => {
      const [{ hasObjects, empty, template, settings, clones }] = (await client.query(SOURCE, [prefix()]))
        .rows
      await dropAbandoned(client, clones)
      const name = this.#newName(address)
      try {
        await client.query(`create database ${name} ${hasObjects ? template : empty}`)
      } catch (cause) {
        const missing = Object.keys(MISSING).find((code) => hasSqlState(cause, [code]))
        const reason =
          `cannot clone the database ${databaseName(address)}: ${MISSING[missing ?? ''] ?? errorText(cause)}. ` +
          'Or use a temporary server with --store temporary'
        this.failure = new HoldfastError('HUNT_FAILED', { reason }, { cause })
        throw this.failure
      }
      for (const setting of settings as string[]) {
        const [key = '', value] = setting.split(/=(.*)/s)
        await client.query('select set_config($1, $2, false)', [key, value])
        await client.query(`alter database ${name} set ${key} from current`)
      }
      return name
    })
  }
}

async function dropAbandoned(client: RawClient, clones: readonly string[]): Promise<void> {
  for (const name of clones) {
    const pid = /^(\d+)_\d+$/.exec(name.slice(prefix().length))?.[1]
    if (pid !== undefined && !isRunning(Number(pid)))
      // Ignore a failure: the clone may belong to another user.
      await client.query(`drop database if exists ${name}`).catch(() => {})
  }
}

function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0)
  } catch (error) {
    return (error as { code?: string }).code !== 'ESRCH'
  }
}
