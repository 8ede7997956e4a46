/** Checks which of the application's databases may be changed, and saves and restores their rows. */

import type { EventEmitter } from 'node:events'
import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { HoldfastError, messageOf } from 'holdfast/internal'
import type { RawClient } from '../race/postgres/intercept-pg.ts'
import { dropIndex } from '../race/postgres/unique-index.ts'
import { readSqlCatalog, type SqlCatalog } from '../sql/catalog.ts'
import type { HuntCache } from './cache.ts'
import {
  type DatabaseState,
  filledTables,
  readDatabaseState,
  scriptOf,
  type TableCache,
  type TableState,
  writeDatabaseState,
} from './database-state.ts'
import { type DatabaseAddress, databaseName, digest } from './model.ts'
import { WriteGuard } from './write-guard.ts'

type Client = RawClient & EventEmitter & DatabaseAddress
type ClientClass = new (options: object) => Client

interface DatabaseRules {
  readonly root: string
  readonly cache: HuntCache
  /** The URL of the database chosen by the user. All other databases must start empty. */
  readonly named: string | undefined
  /** True if the database in `named` was created only for this command. */
  readonly isTemporary: boolean
  /** Creates the error for a non-empty database that the user has not chosen. */
  refusal(name: string, tables: readonly string[]): Error
}

/** Idle connections are closed quickly, so that tests can drop or copy their database. */
const IDLE_MS = 200
const READ_ATTEMPTS = 4
/** Errors that a retry may fix: a table was locked, or the application dropped it during the read. */
const TRANSIENT = ['55P03', '40P01', '42P01', 'XX000']
/** The error codes for a missing database or an unavailable server. */
const ABSENT = ['3D000', 'ECONNREFUSED', '57P03', 'ENOENT']

const hasCode = (error: unknown, codes: readonly string[]): boolean =>
  codes.includes((error as { code: string }).code)

export class Databases {
  readonly #rules: DatabaseRules
  readonly #admissions = new Map<string, Promise<void>>()
  readonly #known = new Map<string, Database>()
  #saves = false

  constructor(rules: DatabaseRules) {
    this.#rules = rules
  }

  get names(): string[] {
    return [...this.#known.keys()]
  }

  /**
   * Checks that the hunt may modify the database at `url`. Call this before the user's command starts,
   * because programs such as psql connect without being intercepted.
   */
  async admitUrl(url: string | undefined): Promise<void> {
    const Client = findPgClient([this.#rules.root])
    if (Client === undefined || !/^postgres(ql)?:/.test(url ?? '')) return
    const { host, port, database, user = '', password, ssl } = new Client({ connectionString: url })
    await this.admit({ host, port, database, user, password, ssl }, [])
  }

  /** Checks that the hunt may modify a database. Returns false if the database does not exist. */
  async admit(address: DatabaseAddress, folders: readonly string[]): Promise<boolean> {
    const name = databaseName(address)
    if (!this.#admissions.has(name)) this.#admissions.set(name, this.#admit(name, address, folders))
    try {
      await this.#admissions.get(name)
      return true
    } catch (error) {
      if (!hasCode(error, ABSENT)) throw error
      this.#admissions.delete(name)
      return false
    }
  }

  async #admit(name: string, address: DatabaseAddress, folders: readonly string[]): Promise<void> {
    const { root, cache, named, isTemporary, refusal } = this.#rules
    const Client = findPgClient([root, ...folders, import.meta.url])
    if (Client === undefined) throw failure('the package pg cannot be found: run "npm install --save-dev pg"')
    const backup = cache.path(`restore-${digest(name).slice(0, 8)}.sql`)
    if (existsSync(backup))
      throw failure(
        `another search is running on the database ${name}, or an earlier search was killed. If a search was killed, run ${backup} with psql to restore the rows, then delete that file`,
      )
    const isNamed = named !== undefined && databaseName(new Client({ connectionString: named })) === name
    const database = new Database(() => new Client(address), backup, isNamed && isTemporary)
    const state = await database.read()
    const filled = filledTables(state)
    database.wasEmpty = filled.length === 0 || cache.rowsLeft(name) === rowsDigest(state)
    if (!isNamed && !database.wasEmpty) throw refusal(name, filled)
    await database.checkRights()
    this.#known.set(name, database)
    if (this.#saves || database.isTemporary) await database.save()
  }

  async read(name: string): Promise<DatabaseState | undefined> {
    return this.#known.get(name)?.read()
  }

  /** Saves the rows for `restore`. Databases that appear later are saved when `admit` checks them. */
  async save(): Promise<void> {
    this.#saves = true
    for (const [name, database] of this.#known) {
      if (database.isTemporary) {
        await database.restore()
        continue
      }
      try {
        const state = await database.save()
        if (database.wasEmpty) this.#rules.cache.leaveRows(name, rowsDigest(state))
      } catch (error) {
        if (!hasCode(error, ABSENT)) throw error
        this.#known.delete(name)
        this.#admissions.delete(name)
      }
    }
  }

  /** Starts rejecting writes from other clients. Call this after the application has created its tables. */
  async guard(): Promise<void> {
    for (const database of this.#known.values()) {
      try {
        if (!database.isTemporary) await database.guard.start()
      } catch (error) {
        if (!hasCode(error, ABSENT)) throw error
      }
    }
  }

  /** Updates the backup if the application's start-up migrations have added or altered tables. */
  async saveMigrated(): Promise<void> {
    for (const database of this.#known.values()) await database.saveMigrated()
  }

  /**
   * Restores the saved rows. Call this only after all application processes have exited. If `isLast` is true,
   * also deletes the backup files of the restored databases.
   */
  async restore(isLast = false): Promise<void> {
    await Promise.allSettled(this.#admissions.values())
    const problems: string[] = []
    for (const [name, database] of this.#known) {
      try {
        await database.restore()
        if (isLast) rmSync(database.backup, { force: true })
      } catch (error) {
        problems.push(
          `could not restore the database ${name} (${messageOf(error)}): the saved rows are in the file ${database.backup}`,
        )
      }
      if (isLast || database.wasEmpty) await database.guard.stop()
      await database.close()
    }
    if (problems.length > 0) throw failure(problems.join('; '))
  }
}

/** Generates a DROP statement for each top-level object, such as a table, a type or an extension. */
const OBJECTS = `
  select format('drop %s if exists %s cascade', replace(o.type, 'composite ', ''), o.identity) as text
  from (select 'pg_class'::regclass as class, oid from pg_class where relkind in ('r', 'p', 'v', 'm', 'S')
    union all select 'pg_type'::regclass, oid from pg_type where typtype in ('e', 'd', 'c')
    union all select 'pg_proc'::regclass, oid from pg_proc
    union all select 'pg_extension'::regclass, oid from pg_extension
    union all select 'pg_namespace'::regclass, oid from pg_namespace where nspname !~ '^(pg_|public$)') x,
    pg_identify_object(x.class, x.oid, 0) o
  where x.oid >= 16384 and coalesce(o.schema, '') !~ '^pg_'
    and not exists (select from pg_depend d where d.classid = x.class and d.objid = x.oid and d.objsubid = 0 and d.deptype in ('e', 'i'))`

class Database {
  readonly backup: string
  readonly guard: WriteGuard
  readonly isTemporary: boolean
  /** True if the database was empty, or contained only rows that an earlier recording had left. */
  wasEmpty = false
  readonly #create: () => Client
  readonly #cache: TableCache = new Map()
  #saved: { readonly state: DatabaseState; readonly objects: readonly string[] } | undefined
  readonly #catalogs = new Map<string | undefined, SqlCatalog>()
  #client: Client | undefined
  #idle: NodeJS.Timeout | undefined
  #last: Promise<unknown> = Promise.resolve()

  constructor(create: () => Client, backup: string, isTemporary: boolean) {
    this.#create = create
    this.guard = new WriteGuard(create)
    this.backup = backup
    this.isTemporary = isTemporary
  }

  async read(): Promise<DatabaseState> {
    for (let attempt = 1; ; attempt += 1) {
      try {
        const state = await this.#use((client) => readDatabaseState(client, this.#cache))
        const catalog = this.#catalogs.get(state.schema) ?? (await this.#use(readSqlCatalog))
        this.#catalogs.set(state.schema, catalog)
        return { ...state, catalog }
      } catch (error) {
        if (attempt === READ_ATTEMPTS || !hasCode(error, TRANSIENT)) throw error
      }
    }
  }

  async checkRights(): Promise<void> {
    try {
      await this.#use((client) =>
        client.query(`select set_config('session_replication_role', 'replica', true)`),
      )
    } catch (error) {
      if (!hasCode(error, ['42501'])) throw error
      throw failure(
        'this database user is not allowed to restore rows: use a superuser, or run "grant set on parameter session_replication_role"',
      )
    }
  }

  async save(): Promise<DatabaseState> {
    // Do not block writes to an empty database yet, because another program may insert its seed data.
    if (!this.wasEmpty) await this.guard.start()
    const state = await this.read()
    this.#keep(state, await this.#objects())
    return state
  }

  #keep(state: DatabaseState, objects: readonly string[]): void {
    if (filledTables(state).length > 0)
      writeFileSync(this.backup, scriptOf(state), { mode: 0o600, flush: true })
    this.#saved = { state, objects }
  }

  async saveMigrated(): Promise<void> {
    if (this.#saved === undefined || !hasTables(this.#saved.objects)) return
    const { state, objects } = this.#saved
    const now = await this.read()
    const formOf = (table: TableState | undefined): string => JSON.stringify([table?.columns, table?.types])
    const migrated = Object.entries(now.tables).filter(
      ([name, table]) => formOf(table) !== formOf(state.tables[name]),
    )
    if (migrated.length === 0) return
    // Never move a sequence back, because the migrated tables may already use the higher ids.
    this.#keep(
      {
        ...now,
        tables: { ...state.tables, ...Object.fromEntries(migrated) },
        sequences: highestSequences(state, now),
      },
      objects,
    )
  }

  async restore(): Promise<void> {
    if (this.#saved === undefined) return
    const { state, objects } = this.#saved
    try {
      // The user's command was killed before its cleanup, so drop the objects that it created. This is safe
      // only if the database had no tables before: a migration may have moved saved rows to a new table.
      if (!hasTables(objects)) {
        const added = (await this.#objects()).filter((text) => !objects.includes(text))
        await this.#use((client) => client.query(added.join(';')))
      }
      await this.#use(async (client) => {
        await dropIndex(client)
        await writeDatabaseState(client, state, this.#cache)
      })
      const { tables } = await this.read()
      const missing = filledTables(state).find((name) => tables[name] === undefined)
      if (missing !== undefined) throw failure(`your command dropped the table ${missing}`)
    } catch (error) {
      if (!hasCode(error, ABSENT) || filledTables(state).length > 0) throw error
    }
  }

  async close(): Promise<void> {
    const client = this.#client
    this.#client = undefined
    await client?.end().catch(() => {})
  }

  async #objects(): Promise<string[]> {
    return (await this.#use((client) => client.query(OBJECTS))).rows.map(({ text }) => text)
  }

  /** Runs one piece of work at a time on the connection. */
  #use<T>(work: (client: RawClient) => Promise<T>): Promise<T> {
    const result = this.#last.then(async () => {
      clearTimeout(this.#idle)
      if (this.#client === undefined) {
        const client = this.#create()
        client.on('error', () => this.#client === client && this.close())
        await client.connect()
        this.#client = client
      }
      try {
        return await work(this.#client)
      } finally {
        this.#idle = setTimeout(() => this.close(), IDLE_MS)
      }
    })
    this.#last = result.catch(() => {})
    return result
  }
}

function hasTables(objects: readonly string[]): boolean {
  return objects.some((text) => text.startsWith('drop table'))
}

function highestSequences(before: DatabaseState, now: DatabaseState): DatabaseState['sequences'] {
  const ahead = Object.entries(before.sequences).filter(
    ([name, [value, isCalled]]) => isCalled && BigInt(value) >= BigInt(now.sequences[name]?.[0] ?? value),
  )
  return { ...now.sequences, ...Object.fromEntries(ahead) }
}

/** Returns a hash of all rows. The hash ignores the order of the rows, because a restore may change it. */
function rowsDigest({ tables }: DatabaseState): string {
  return digest(
    Object.entries(tables).map(([name, { rows }]) => [name, rows.map((row) => JSON.stringify(row)).sort()]),
  )
}

/** Returns the `Client` class of the first `pg` package that can be resolved from one of these paths. */
function findPgClient(places: readonly string[]): ClientClass | undefined {
  for (const place of places) {
    try {
      return createRequire(place.startsWith('file:') ? place : join(place, 'package.json'))('pg').Client
    } catch {}
  }
  return undefined
}

function failure(reason: string): Error {
  return new HoldfastError('HUNT_FAILED', { reason })
}
