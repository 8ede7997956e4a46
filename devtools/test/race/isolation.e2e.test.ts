/**
 * Each published anomaly must be found at exactly those PostgreSQL isolation levels that permit it.
 * @module-tag slow
 */
import type pg from 'pg'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type FreshPool, freshPool, inTransaction } from '#support/postgres'
import { defineRace, explore, type RaceDefinition, renderReport } from '../../src/race/index.ts'

let db: FreshPool
beforeAll(async () => {
  db = await freshPool()
  await db.pool.query(`
    create table account (id text primary key, balance int not null);
    create table booking (id serial primary key, room int not null)`)
})
afterAll(() => db.drop())

const SETUP = `delete from account; delete from booking; insert into account values ('x', 50), ('y', 50)`
const LEVELS = ['read committed', 'repeatable read', 'serializable'] as const
type Level = (typeof LEVELS)[number]
type Query = (text: string, values?: unknown[]) => Promise<pg.QueryResult>

const read = async (query: Query, id: string): Promise<number> =>
  (await query('select balance from account where id = $1', [id])).rows[0].balance
const write = (query: Query, id: string, balance: number) =>
  query('update account set balance = $1 where id = $2', [balance, id])

const writeAll = async (query: Query, ...all: (readonly [id: string, balance: number])[]): Promise<void> => {
  for (const [id, balance] of all) await write(query, id, balance)
}

interface Anomaly {
  /** The highest level that permits the anomaly, or undefined if PostgreSQL never permits it. */
  readonly until: Level | undefined
  readonly tasks: Readonly<Record<string, (query: Query) => Promise<unknown>>>
}

/** The names are from Berenson et al. 1995 and Adya 1999. */
const anomalies: Readonly<Record<string, Anomaly>> = {
  'dirty write (G0)': {
    until: undefined,
    tasks: {
      a: (query) => writeAll(query, ['x', 1], ['y', 1]),
      b: (query) => writeAll(query, ['x', 2], ['y', 2]),
    },
  },
  'aborted read (G1a)': {
    until: undefined,
    tasks: {
      a: async (query) => {
        await write(query, 'x', 1)
        await query('rollback')
        await query('begin')
      },
      b: (query) => read(query, 'x'),
    },
  },
  'intermediate read (G1b)': {
    until: undefined,
    tasks: {
      a: (query) => writeAll(query, ['x', 1], ['x', 2]),
      b: (query) => read(query, 'x'),
    },
  },
  'lost update (P4)': {
    until: 'read committed',
    tasks: {
      a: async (query) => void (await write(query, 'x', (await read(query, 'x')) + 1)),
      b: async (query) => void (await write(query, 'x', (await read(query, 'x')) + 2)),
    },
  },
  'fuzzy read (P2)': {
    until: 'read committed',
    tasks: {
      a: async (query) => [await read(query, 'x'), await read(query, 'x')],
      b: async (query) => void (await write(query, 'x', 1)),
    },
  },
  'read skew (G-single)': {
    until: 'read committed',
    tasks: {
      a: async (query) => (await read(query, 'x')) + (await read(query, 'y')),
      b: (query) => writeAll(query, ['x', 40], ['y', 60]),
    },
  },
  'phantom (P3)': {
    until: 'read committed',
    tasks: {
      a: async (query) => {
        const counts = [await query('select id from booking'), await query('select id from booking')]
        return counts.map(({ rows }) => rows.length)
      },
      b: async (query) => void (await query('insert into booking (room) values (7)')),
    },
  },
  'write skew (G2-item)': {
    until: 'repeatable read',
    tasks: {
      a: async (query) => {
        if ((await read(query, 'x')) + (await read(query, 'y')) >= 80) await write(query, 'x', -30)
      },
      b: async (query) => {
        if ((await read(query, 'x')) + (await read(query, 'y')) >= 80) await write(query, 'y', -30)
      },
    },
  },
  'write skew of a predicate (G2)': {
    until: 'repeatable read',
    tasks: Object.fromEntries(
      ['a', 'b'].map((name) => [
        name,
        async (query: Query) => {
          const { rows } = await query('select count(*)::int as taken from booking where room = 7')
          if (rows[0].taken === 0) await query('insert into booking (room) values (7)')
        },
      ]),
    ),
  },
}

describe.each(Object.entries(anomalies))('%s', (name, { until, tasks }) => {
  const limit = until === undefined ? -1 : LEVELS.indexOf(until)

  it.each(LEVELS)('%s', async (level) => {
    const inLevel: RaceDefinition['tasks'] = Object.fromEntries(
      Object.entries(tasks).map(([task, work]) => [
        task,
        () =>
          inTransaction(
            db.pool,
            (client) => work((text, values) => client.query(text, values)),
            `begin isolation level ${level}`,
          ),
      ]),
    )
    const definition = {
      store: db.pool,
      setup: (on: { query(text: string): unknown }) => on.query(SETUP),
      tasks: inLevel,
    }
    const report = await explore(defineRace(`${name}, ${level}`, definition), {
      schedules: 80,
      remedies: false,
    })
    const isPermitted = LEVELS.indexOf(level) <= limit
    expect(report.finding !== undefined, renderReport(report)).toBe(isPermitted)
    expect(report.ok).toBe(!isPermitted)
  })
})
