/** Tables for the tests of remembered column types. */
import { silentLog } from 'holdfast'
import { updateVersioned } from 'holdfast/lock'
import { holdfast } from 'holdfast/pg'
import pg from 'pg'
import { afterAll, beforeAll, expect } from 'vitest'
import { freshDatabase } from '#support/postgres'
import type { Changes, RowKey } from '../../../src/concurrency/optimistic/version.ts'

export type Value = Changes[string]
export type Tenant = 'one' | 'two'

/**
 * Creates a database for the enclosing suite, and connects to it with one connection, through `proxy` if that is given.
 * Returns a function that creates a table with the same name for two tenants. Its column `a` can differ in type.
 */
export function useDishes(proxy?: string, options: { prepare?: boolean } = {}) {
  let database: Awaited<ReturnType<typeof freshDatabase>>
  let pool: pg.Pool
  let tables = 0
  beforeAll(async () => {
    database = await freshDatabase('migrated')
    const connectionString = proxy === undefined ? database.url : proxy + new URL(database.url).pathname
    pool = new pg.Pool({ connectionString, max: 1, idleTimeoutMillis: 0 })
    await pool.query(`
      create domain document as jsonb; create domain recipe as document; create domain label as text;
      create schema one; create type one.mood as enum ('good'); create domain one.note as text;
      create schema two; create type two.mood as enum ('good'); create domain two.note as jsonb`)
  })
  afterAll(() => pool.end().then(database.drop))

  return async (type: string, otherType = type, table = `dish_${++tables}`) => {
    for (const [tenant, its] of Object.entries({ one: type, two: otherType }))
      await pool.query(`
        set local search_path = ${tenant}, public;
        create table ${tenant}.${table} (id integer primary key, a ${its}, version integer default 1);
        insert into ${table} (id) values (1)`)
    const connect = () => holdfast(pool, { ...options, log: silentLog })
    const hf = connect()
    let reruns = 0

    /** Updates the column `a`, and returns what is stored. */
    function save(a: Value, { tenant = 'one' as Tenant, key = { id: 1 } as RowKey, on = hf } = {}) {
      reruns -= 1
      return on.transaction(async (tx): Promise<string | null> => {
        reruns += 1
        await tx.query(`set local search_path = ${tenant}, public`)
        const read = async () => (await tx.query(`select a::text, version::text from ${table}`)).rows[0]
        const version = await updateVersioned(on, tx, table, key, (await read()).version, { a })
        const stored = await read()
        expect(stored.version).toBe(version)
        return stored.a
      })
    }
    return {
      hf,
      pool,
      table,
      connect,
      save,
      /** Saves until PostgreSQL uses a cached plan, which it does after five executions. */
      async repeat(a: Value): Promise<void> {
        for (let i = 0; i < 8; i++) await save(a)
      },
      /** Runs SQL in which `$T` is the table of the first tenant. */
      run: (text: string) => pool.query(text.replaceAll('$T', `one.${table}`)),
      reruns: () => reruns,
      url: database.url,
    }
  }
}
