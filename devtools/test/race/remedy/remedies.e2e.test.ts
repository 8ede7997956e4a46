/**
 * Tries remedies on typical races, and checks which are reported as working and which as not working.
 * @module-tag slow
 */

import pg from 'pg'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type FreshPool, freshPool, inTransaction } from '#support/postgres'
import { postgres } from '#support/store-engines'
import { sql } from '../../../../src/store/sql/sql.ts'
import {
  defineRace,
  explore,
  type RaceDefinition,
  type RaceOptions,
  type RemedyName,
  type RemedyResult,
  raceHtml,
  renderReport,
} from '../../../src/race/index.ts'

let db: FreshPool
beforeAll(async () => {
  db = await freshPool()
  await db.pool.query(`
    create table account (id text primary key, balance int not null);
    create table doctor (id text primary key, on_call boolean not null);
    create table member (id serial primary key, email text not null);
    create table room (id int primary key, seats int not null);
    create table booking (id serial primary key, room int not null);
    create table guest (room int not null references room)`)
})
afterAll(() => db.drop())

const SETUP = `delete from guest; delete from account; delete from doctor; delete from member; delete from booking; delete from room;
  insert into account values ('a', 100), ('b', 100); insert into doctor values ('ann', true), ('ben', true);
  insert into room values (7, 1)`

async function runSearch(tasks: RaceDefinition['tasks'], options: RaceOptions = {}) {
  const definition: RaceDefinition = { store: db.pool, setup: (on) => on.query(SETUP), tasks }
  const report = await explore(defineRace('test', definition), { seconds: 200, ...options })
  const remedies = new Map(report.finding?.remedies.map((tried) => [tried.remedy, tried]))
  return { report, of: (name: RemedyName) => remedies.get(name) as RemedyResult }
}

const READ = `select balance from account where id = 'a'`
const add = (by: number) => async () => {
  const { rows } = await db.pool.query(READ)
  await db.pool.query(`update account set balance = $1 where id = 'a'`, [rows[0].balance + by])
}

const CLEAN = { result: 'removes', exhaustive: true }

describe('remedies', () => {
  it('fix a lost update outside a transaction with a row lock, a version check or SERIALIZABLE', async () => {
    const { of, report } = await runSearch({ alice: add(10), bob: add(20) })
    expect(of('row lock')).toMatchObject({
      ...CLEAN,
      how: 'FOR NO KEY UPDATE at steps 1 and 2; alice, bob in one transaction each',
    })
    expect(of('version check')).toMatchObject(CLEAN)
    expect(of('serializable')).toMatchObject(CLEAN)
    expect(of('unique constraint')).toMatchObject({ result: 'not tried' })
    expect(renderReport(report)).toMatch(
      /row lock +removes it: \d+ clean runs, covering every schedule \(FOR NO KEY UPDATE/,
    )
    expect(raceHtml([report], { title: 'x' }).match(/<tr class="good">/g)).toHaveLength(3)
  })

  it('extend the transaction to include a read that came before it', async () => {
    const late = (by: number) => async () => {
      const { rows } = await db.pool.query(READ)
      await inTransaction(db.pool, (on) =>
        on.query(`update account set balance = $1 where id = 'a'`, [rows[0].balance + by]),
      )
    }
    const { of, report } = await runSearch({ alice: late(10), bob: late(20) }, { schedules: 200 })
    const how = expect.stringContaining('alice, bob in one transaction each')
    expect(of('row lock')).toMatchObject({ result: 'removes', how })
    expect(of('serializable')).toMatchObject({ result: 'removes', how })
    expect(of('version check')).toMatchObject({ result: 'removes' })
    expect(report.finding?.remedy).toMatch(
      /^a row lock .*, a version check, SERIALIZABLE with retry, in one transaction around all statements, or one UPDATE/,
    )
  })

  it('fix a lost update in a Holdfast store, which sends BEGIN together with the first statement', async () => {
    const store = postgres(db.pool)
    const inStore = (by: number) => () =>
      store.transaction(async (tx) => {
        const [row] = await tx.query<{ balance: number }>(sql`select balance from account where id = ${'a'}`)
        await tx.execute(sql`update account set balance = ${(row?.balance ?? 0) + by} where id = ${'a'}`)
      })
    const { of, report } = await runSearch({ alice: inStore(10), bob: inStore(20) })
    expect(renderReport(report)).toContain('begin; select balance')
    expect(of('row lock')).toMatchObject({ ...CLEAN, how: 'FOR NO KEY UPDATE at steps 1 and 2' })
    expect(of('version check')).toMatchObject(CLEAN)
    expect(of('serializable')).toMatchObject(CLEAN)
  })

  it('fix a lost update of a parent row after each task has inserted a child', async () => {
    const book = () =>
      inTransaction(db.pool, async (on) => {
        await on.query('insert into guest (room) values (7)')
        const { rows } = await on.query('select seats from room where id = 7')
        await on.query('update room set seats = $1 where id = 7', [rows[0].seats - 1])
      })
    const { of } = await runSearch({ first: book, second: book })
    expect(of('row lock')).toMatchObject({
      result: 'removes',
      how: expect.stringContaining('FOR NO KEY UPDATE'),
    })
  })

  it.each([
    ['read committed', 'removes'],
    ['repeatable read', 'does not remove'],
  ])(
    "keep a task's own isolation level: under %s, a lock on the parent %s the race",
    async (level, result) => {
      async function book() {
        await db.pool.query('select from member') // as a middleware would, outside the transaction
        await inTransaction(
          db.pool,
          async (on) => {
            const room = await on.query('select id, seats from room where id = 7')
            const guests = await on.query('select count(*)::int from guest where room = 7')
            if (guests.rows[0].count < room.rows[0].seats)
              await on.query('insert into guest (room) values (7)')
          },
          `begin isolation level ${level}`,
        )
      }
      const { of } = await runSearch({ first: book, second: book })
      expect(of('row lock')).toMatchObject({ result })
      expect(of('serializable')).toMatchObject({ result: 'removes' })
    },
  )

  it('lock FOR UPDATE if a task deletes the row', async () => {
    const claim = () =>
      inTransaction(db.pool, async (on) => {
        const { rows } = await on.query(READ)
        if (rows.length === 0) return
        await on.query(`delete from account where id = 'a'`)
        await on.query(`update account set balance = balance + $1 where id = 'b'`, [rows[0].balance])
      })
    const { of } = await runSearch({ first: claim, second: claim })
    expect(of('row lock')).toMatchObject({ result: 'removes', how: expect.stringContaining('FOR UPDATE') })
  })

  it('fix write skew with row locks or SERIALIZABLE', async () => {
    const goHome = (id: string) => () =>
      inTransaction(db.pool, async (on) => {
        const { rows } = await on.query('select id from doctor where on_call')
        if (rows.length > 1) await on.query('update doctor set on_call = false where id = $1', [id])
      })
    const { of } = await runSearch({ ann: goHome('ann'), ben: goHome('ben') })
    expect(of('row lock')).toMatchObject(CLEAN)
    expect(of('serializable')).toMatchObject(CLEAN)
    expect(of('version check')).toMatchObject({ result: 'not tried' })
  })

  it('fix check-then-insert with a unique key, but not with a lock on the missing row', async () => {
    const join = async () => {
      const { rows } = await db.pool.query('select id from member where email = $1', ['ann@x'])
      if (rows.length === 0) await db.pool.query('insert into member (email) values ($1)', ['ann@x'])
    }
    const { of } = await runSearch({ first: join, second: join })
    expect(of('row lock')).toMatchObject({
      result: 'not tried',
      reason: expect.stringContaining('found no row'),
    })
    expect(of('unique constraint')).toMatchObject({ ...CLEAN, how: 'UNIQUE (email) on member' })
    expect(of('serializable')).toMatchObject(CLEAN)
    const { rows } = await db.pool.query(`select from pg_class where relname like 'holdfast_race%'`)
    expect(rows).toEqual([])
  })

  it('fix an overbooking by locking the row of the room, but not with a unique key', async () => {
    const book = () =>
      inTransaction(db.pool, async (on) => {
        const { rows: rooms } = await on.query('select seats from room where id = 7')
        const { rows } = await on.query('select count(*)::int as taken from booking where room = 7')
        if (rows[0].taken < rooms[0].seats) await on.query('insert into booking (room) values (7)')
      })
    const { of } = await runSearch({ first: book, second: book })
    expect(of('row lock')).toMatchObject({ ...CLEAN, how: 'FOR NO KEY UPDATE at steps 2 and 5' })
    expect(of('serializable')).toMatchObject({ result: 'removes' })
    expect(of('unique constraint')).toMatchObject({
      reason: expect.stringContaining('cannot limit the number of rows'),
    })
  })

  it('fix a deadlock with a retry but not with SERIALIZABLE, and suggest a lock order', async () => {
    const transfer = (from: string, to: string) => () =>
      inTransaction(db.pool, async (on) => {
        await on.query('update account set balance = balance - 1 where id = $1', [from])
        await on.query('update account set balance = balance + 1 where id = $1', [to])
      })
    const { of } = await runSearch({ ab: transfer('a', 'b'), ba: transfer('b', 'a') })
    expect(of('retry')).toMatchObject(CLEAN)
    expect(of('serializable')).toMatchObject({ result: 'does not remove', anomaly: 'deadlock' })
    expect(of('ordered locking')).toMatchObject({
      reason: `the code has to be changed: let every task lock account where id = 'a', then account where id = 'b'`,
    })
  })

  it('put the statements of a task into one transaction even if it opens its own connection', async () => {
    const past = (by: number) => async () => {
      const { rows } = await db.pool.query(READ)
      const own = new pg.Client({ connectionString: db.url })
      await own.connect()
      try {
        await own.query(`update account set balance = $1 where id = 'a'`, [rows[0].balance + by])
      } finally {
        await own.end()
      }
    }
    const { of } = await runSearch({ alice: past(10), bob: past(20) })
    expect(of('row lock')).toMatchObject({ result: 'removes' })
    expect(of('version check')).toMatchObject({ result: 'removes' })
  })

  it('fix a duplicate max + 1 with a unique key', async () => {
    const bill = async () => {
      const { rows } = await db.pool.query('select coalesce(max(room), 0) + 1 as next from booking')
      await db.pool.query('insert into booking (room) values ($1)', [rows[0].next])
    }
    const { of, report } = await runSearch({ first: bill, second: bill })
    expect(of('unique constraint')).toMatchObject({ result: 'removes', how: 'UNIQUE (room) on booking' })
    expect(report.finding?.remedy).toContain('UNIQUE (room) on booking')
  })

  it('add a version check if the read and the update select the row by different columns', async () => {
    const work = (email: string) => async () => {
      const { rows } = await db.pool.query('select seats, id from room where seats = 1')
      await db.pool.query('update room set seats = $1 where id = $2', [
        rows[0].seats + email.length,
        rows[0].id,
      ])
    }
    const { of } = await runSearch({ first: work('a'), second: work('bb') })
    expect(of('version check')).toMatchObject({ result: 'removes' })
  })

  it('fix a race in an HTTP handler that returns 500 after a serialization failure', async () => {
    const handler = (by: number) => async () => {
      try {
        await inTransaction(db.pool, async (on) => {
          const { rows } = await on.query(READ)
          await on.query(`update account set balance = $1 where id = 'a'`, [rows[0].balance + by])
        })
        return 200
      } catch {
        return 500
      }
    }
    const { of } = await runSearch({ alice: handler(10), bob: handler(20) })
    expect(of('serializable')).toMatchObject({ result: 'removes' })
  })

  it('are rejected if they change the outcome of a serial order', async () => {
    await db.pool.query(
      'create or replace view balance as select id, max(balance) as balance from account group by id',
    )
    const viewed = (by: number) => async () => {
      const { rows } = await db.pool.query(`select balance from balance where id = 'a'`)
      await db.pool.query(`update account set balance = $1 where id = 'a'`, [rows[0].balance + by])
    }
    const { of } = await runSearch({ alice: viewed(10), bob: viewed(20) })
    expect(of('row lock')).toMatchObject({
      result: 'does not remove',
      anomaly: undefined,
      explanation: 'it changes the outcome of the serial order alice, then bob',
    })
  })
})

describe('trying remedies', () => {
  const tasks = { alice: add(10), bob: add(20) }

  it('is deterministic, and uses only the remaining schedule budget', async () => {
    const [once, again] = [await runSearch(tasks), await runSearch(tasks)]
    expect(again.report.finding?.remedies).toEqual(once.report.finding?.remedies)
    const few = await runSearch(tasks, { schedules: once.report.coverage.schedules + 30 })
    expect(few.of('row lock')).toMatchObject({ result: 'removes', schedules: 30, exhaustive: false })
    expect(few.of('serializable')).toEqual({
      remedy: 'serializable',
      result: 'not tried',
      reason: 'the search has no time or schedules left',
    })
  })

  it('is skipped with remedies: false and during a replay', async () => {
    const { report } = await runSearch(tasks, { remedies: false })
    expect(report.finding?.remedies).toEqual([])
    const replayed = await runSearch(tasks, { replay: report.finding?.schedule as string })
    expect(replayed.report.finding?.remedies).toEqual([])
  })
})
