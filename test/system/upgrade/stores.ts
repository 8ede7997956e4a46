/** Stores that the previous release has created, and that the test reads with a plain driver. */
import pg from 'pg'
import { expect, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import { freshDatabase } from '#support/postgres'
import { openSqlite } from '#support/sqlite'
import { LONG_WAIT_MS } from '#support/time/limits'
import { until } from '#support/wait'
import { migrations } from '../../../src/migrations/index.ts'
import type { Release } from './previous-release.ts'
import { projectWith, runIn } from './processes.ts'
import { deployCommands } from './upgrade-steps.ts'

export const DATABASES = ['PostgreSQL', 'SQLite'] as const
export type Database = (typeof DATABASES)[number]

/** A row that service.ts has written. `origin` asked for the work, and `actor` did it. */
export interface Effect {
  readonly kind: 'request' | 'event' | 'job' | 'saga begun' | 'saga finished' | 'tick'
  readonly id: string
  readonly key: string
  readonly origin: Release
  readonly actor: Release
}

export interface OldStore {
  readonly url: string
  /** Returns the effects in the order in which they were written. */
  effects(): Promise<Effect[]>
  waitFor(what: string, condition: (effects: Effect[]) => boolean): Promise<unknown>
  /** Runs the changelog's commands with the new release. They must leave no migration to be done. */
  upgrade(): Promise<void>
}

export async function oldStore(database: Database): Promise<OldStore> {
  const url = await emptyDatabase(database)
  await runOn(url, 'old', 'npx holdfast migrate')
  const query = connectTo(url)
  const serial = database === 'SQLite' ? 'integer' : 'serial'
  await query(`
    create table effect (position ${serial} primary key, kind text, id text, key text, origin text, actor text)`)
  const effects = () => query<Effect>('select * from effect order by position')
  return {
    url,
    effects,
    waitFor: (what, condition) => until(async () => condition(await effects()), { what, intervalMs: 200 }),
    async upgrade() {
      await runOn(url, 'new', deployCommands().join('\n'))
      const table = database === 'SQLite' ? 'holdfast_schema' : 'holdfast.holdfast_schema'
      const { version } = migrations.at(-1) ?? {}
      expect(await query(`select version from ${table}`), "the changelog's steps must migrate").toEqual([
        { version },
      ])
    },
  }
}

/** Runs commands in a project that has the release installed, and `url` as its store. */
export async function runOn(url: string, release: Release, commands: string): Promise<void> {
  const { code, all } = await runIn(projectWith(release), commands, { DATABASE_URL: url })
  expect(code, all).toBe(0)
}

/** Returns a function that runs a statement. The connection closes when the test ends. */
export function connectTo(url: string): <Row>(text: string) => Promise<Row[]> {
  if (!url.startsWith('sqlite:')) {
    const pool = new pg.Pool({ connectionString: url, max: 1 })
    pool.on('error', () => {}) // dropping the database can overtake the end of this connection
    onTestFinished(() => pool.end())
    return async (text) => (await pool.query(text)).rows
  }
  const database = openSqlite(url.slice('sqlite:'.length))
  onTestFinished(() => void database.close())
  database.exec(`pragma busy_timeout = ${LONG_WAIT_MS}`)
  return async <Row>(text: string) => {
    if (/^\s*select/.test(text)) return database.prepare(text).all() as Row[]
    database.exec(text)
    return []
  }
}

export async function emptyDatabase(database: Database): Promise<string> {
  if (database === 'PostgreSQL') {
    const { url, drop } = await freshDatabase()
    onTestFinished(drop)
    return url
  }
  const folder = tempFolder('upgrade')
  onTestFinished(folder.remove)
  return `sqlite:${folder.file('shop.db')}`
}
