/**
 * Tests the explorer with plain `pg`, on a withdrawal and other classic races.
 * @module-tag slow
 */

import { once } from 'node:events'
import { connect } from 'node:net'
import { lockRows } from 'holdfast/lock'
import { holdfast } from 'holdfast/pg'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type FreshPool, freshPool, inTransaction as inTransactionOn } from '#support/postgres'
import {
  assertSerializable,
  defineRace,
  explore,
  type RaceOptions,
  type RaceReport,
  raceHtml,
  renderReport,
} from '../../src/race/index.ts'

let db: FreshPool
let pool: pg.Pool
beforeAll(async () => {
  db = await freshPool()
  pool = db.pool
  await pool.query('create table account (id text primary key, balance int not null)')
  await pool.query('create table slot (id serial primary key, room text, who text)')
  await pool.query('create table doctor (name text primary key, on_call boolean not null)')
})
afterAll(() => db.drop())

async function setup(on: { query(text: string): Promise<unknown> }): Promise<void> {
  await on.query(
    `delete from account; insert into account values ('a', 100), ('b', 100); delete from slot;
     delete from doctor; insert into doctor values ('ann', true), ('ben', true)`,
  )
}

async function withdraw(account: string, amount: number): Promise<void> {
  const { rows } = await pool.query('select balance from account where id = $1', [account])
  const left = rows[0].balance - amount
  if (left < 0) throw new Error('not enough money')
  await pool.query('update account set balance = $1 where id = $2', [left, account])
}

const inTransaction = <T>(work: (client: pg.PoolClient) => Promise<T>, begin?: string): Promise<T> =>
  inTransactionOn(pool, work, begin)

function runSearch(tasks: Record<string, () => unknown>, options: RaceOptions = {}) {
  return explore(defineRace('test', { store: pool, setup, tasks, options: { remedies: false, ...options } }))
}

describe('withdraw', () => {
  const tasks = { alice: () => withdraw('a', 80), bob: () => withdraw('a', 50) }

  it('finds the lost update within 50 schedules for each of 20 seeds, without an invariant', async () => {
    for (let seed = 1; seed <= 20; seed += 1) {
      const { finding, coverage } = await runSearch(tasks, { seed })
      expect(finding?.anomaly).toBe('lost update')
      expect(finding?.preemptions).toBe(1)
      expect(coverage.schedules).toBeLessThanOrEqual(50)
    }
  })

  it('makes assertSerializable throw with the report', async () => {
    const two = defineRace('two withdrawals', { store: pool, setup, tasks, options: { remedies: false } })
    const failed = (await assertSerializable(two).catch((error: unknown) => error)) as {
      details: { report: RaceReport }
    }
    expect(failed).toMatchObject({
      code: 'RACE_FOUND',
      message: expect.stringMatching(/LOST UPDATE[\s\S]*--replay r1:/),
    })
    const page = raceHtml([failed.details.report], { title: '<two>' })
    expect(page).toContain('&lt;two&gt;')
    expect(page.match(/<tr><th>\d+<\/th>/g)).toHaveLength(failed.details.report.finding?.steps.length ?? 0)
    expect(page).not.toMatch(/<script|src=|href=/)
  })

  it('finds no race in any schedule if the row is locked', async () => {
    const hf = holdfast(pool)
    const locked = (amount: number) => () =>
      hf.transaction(async (tx) => {
        const [row] = await lockRows(hf, tx, 'account', { id: 'a' })
        const left = Number(row?.balance ?? 0) - amount
        if (left < 0) throw new Error('not enough money')
        await tx.query("update account set balance = $1 where id = 'a'", [left])
      })
    const report = await explore(
      defineRace('locked', { store: pool, setup, tasks: { alice: locked(80), bob: locked(50) } }),
    )
    expect(report.finding).toBeUndefined()
    expect(report.coverage.exhaustive).toBe(true)
  })
})

describe('the other classic races', () => {
  const book = (who: string) => async () => {
    const { rows } = await pool.query(`select 1 from slot where room = 'blue'`)
    if (rows.length === 0) await pool.query(`insert into slot (room, who) values ('blue', $1)`, [who])
  }
  it('reports check-then-insert if two tasks book the same free slot', async () => {
    expect((await runSearch({ a: book('a'), b: book('b') })).finding?.anomaly).toBe('check-then-insert')
  })
  it('reports two identical rows as a duplicate', async () => {
    const report = await runSearch({ a: book('same'), b: book('same') })
    expect(report.finding?.anomaly).toBe('check-then-insert')
    expect(renderReport(report)).toMatch(/^test: slot: 1 row too many \(.*who 'same'/)
  })

  const leave = (name: string, begin: string) => () =>
    inTransaction(async (client) => {
      const { rows } = await client.query('select name from doctor where on_call')
      if (rows.length > 1) await client.query('update doctor set on_call = false where name = $1', [name])
    }, begin)
  it('finds write skew at REPEATABLE READ', async () => {
    const begin = 'begin isolation level repeatable read'
    expect((await runSearch({ ann: leave('ann', begin), ben: leave('ben', begin) })).finding?.anomaly).toBe(
      'write skew',
    )
  })
  it('finds no write skew at SERIALIZABLE, because the rejected task has no effect', async () => {
    const begin = 'begin isolation level serializable'
    const report = await runSearch({ ann: leave('ann', begin), ben: leave('ben', begin) })
    expect(report.finding).toBeUndefined()
    expect(report.coverage.exhaustive).toBe(true)
  })

  const transfer = (from: string, to: string) => () =>
    inTransaction(async (client) => {
      await client.query('update account set balance = balance - 1 where id = $1', [from])
      await client.query('update account set balance = balance + 1 where id = $1', [to])
    })
  it('reports a deadlock and which tasks wait for each other', async () => {
    const report = await runSearch({ ab: transfer('a', 'b'), ba: transfer('b', 'a') })
    const { finding } = report
    expect(finding?.anomaly).toBe('deadlock')
    expect(finding?.deadlock).toMatchObject([
      { task: 'ab', waitsFor: ['ba'] },
      { task: 'ba', waitsFor: ['ab'] },
    ])
    const page = raceHtml([report], { title: 'deadlock' })
    expect(page.match(/<td class="[^"]*\bwaits\b[^"]*"/g)).toHaveLength(2)
    expect(page).toMatch(/waits for ba[\s\S]*ERROR 40P01/)
    expect(page).toMatch(/rowspan="\d+">(?:(?!<td)[\s\S])*waits for ab until step \d+/)
  })
  it('finds no deadlock if both tasks lock the rows in the same order', async () => {
    const report = await runSearch({ one: transfer('a', 'b'), two: transfer('a', 'b') })
    expect(report.finding).toBeUndefined()
    expect(report.coverage.exhaustive).toBe(true)
  })

  const count = (begin: string) => () =>
    inTransaction(async (client) => {
      const first = await client.query('select count(*)::int as n from slot')
      const second = await client.query('select count(*)::int as n from slot')
      return [first.rows[0].n, second.rows[0].n]
    }, begin)
  const add = () => pool.query(`insert into slot (room) values ('red')`).then(() => {})
  it('finds a phantom read at READ COMMITTED', async () => {
    expect((await runSearch({ count: count('begin'), add })).finding?.anomaly).toBe('phantom')
  })
  it('finds no phantom read at REPEATABLE READ', async () => {
    const report = await runSearch({ count: count('begin isolation level repeatable read'), add })
    expect(report.finding).toBeUndefined()
    expect(report.coverage.exhaustive).toBe(true)
  })
})

describe('timers, pools and other waits', () => {
  it('schedules a timer without waiting in real time', async () => {
    const slow = async () => {
      await new Promise((resolve) => setTimeout(resolve, 3_000))
      await pool.query('update account set balance = balance - 1 where id = $1', ['a'])
    }
    const report = await runSearch({ slow, quick: () => withdraw('b', 1) })
    expect(report.finding).toBeUndefined()
    expect(report.coverage.exhaustive).toBe(true)
  })

  it('reports a deadlock if two tasks each need two connections from a pool of two', async () => {
    const small = new pg.Pool({ connectionString: db.url, max: 2 })
    try {
      const nested = async () => {
        const outer = await small.connect()
        try {
          await outer.query('select 1')
          const inner = await small.connect()
          inner.release()
        } finally {
          outer.release()
        }
      }
      const { finding } = await explore(
        defineRace('pool', {
          store: small,
          setup,
          tasks: { a: nested, b: nested },
          options: { remedies: false },
        }),
      )
      expect(finding?.anomaly).toBe('deadlock')
    } finally {
      await small.end()
    }
  })

  it('rejects a network call and reports its call site', async () => {
    const { hostname, port } = new URL(db.url)
    const call = async () => {
      const socket = connect(Number(port), hostname)
      await once(socket, 'close')
    }
    await expect(runSearch({ call, other: () => withdraw('a', 1) })).rejects.toMatchObject({
      code: 'RACE_UNCONTROLLED_AWAIT',
      cause: { stack: expect.stringContaining('withdraw.e2e.test.ts') },
    })
  })

  it('fails instead of hanging if a session outside the tasks holds a lock', async () => {
    const outside = new pg.Client({ connectionString: db.url })
    await outside.connect()
    const blocked = async () => void (await pool.query('select pg_advisory_lock(42)'))
    await outside.query('select pg_advisory_lock(42)')
    try {
      const search = runSearch({ blocked, other: () => withdraw('a', 1) }, { stallTimeoutMs: 300 })
      await expect(search).rejects.toMatchObject({
        code: 'RACE_UNCONTROLLED_AWAIT',
        message: expect.stringContaining('pg_advisory_lock'),
      })
    } finally {
      await outside.query('select pg_advisory_unlock(42)')
      await outside.end()
    }
  })

  it('detects locks and deadlocks inside stored functions', async () => {
    await pool.query(`
      create function grab(int) returns void language sql as 'select pg_advisory_lock($1)';
      create function let_go(int) returns bool language sql as 'select pg_advisory_unlock($1)'`)
    const both = (first: number, second: number) => async () => {
      const client = await pool.connect()
      try {
        for (const key of [first, second]) await client.query('select grab($1)', [key])
        await client.query(`update account set balance = balance - 1 where id = 'a'`)
      } finally {
        for (const key of [first, second]) await client.query('select let_go($1)', [key])
        client.release()
      }
    }
    const options = { stallTimeoutMs: 3_000, schedules: 40, remedies: false }
    const ordered = await runSearch({ one: both(1, 2), two: both(1, 2) }, options)
    expect(ordered.finding).toBeUndefined()
    const crossed = await runSearch({ one: both(1, 2), two: both(2, 1) }, options)
    expect(crossed.finding).toMatchObject({
      anomaly: 'deadlock',
      deadlock: [
        { task: 'one', waitsFor: ['two'] },
        { task: 'two', waitsFor: ['one'] },
      ],
    })
  })

  it('reports a connection that is released inside a transaction, and cleans it up for the next search', async () => {
    const careless = async () => {
      const client = await pool.connect()
      try {
        await client.query('begin')
        await client.query(`update account set balance = 0 where id = 'a'`)
        throw new Error('forgets to roll back')
      } finally {
        client.release()
      }
    }
    const { finding } = await runSearch({ careless, other: () => withdraw('b', 1) })
    expect(finding).toMatchObject({ anomaly: 'transaction left open', preemptions: 0, responsible: [1] })
    expect((await runSearch({ one: () => withdraw('a', 1), other: () => withdraw('b', 1) })).ok).toBe(true)
  })

  it('fails instead of hanging if a promise never resolves', async () => {
    await expect(
      runSearch({ never: () => new Promise(() => {}), other: () => withdraw('a', 1) }),
    ).rejects.toMatchObject({
      code: 'RACE_UNCONTROLLED_AWAIT',
    })
  })
})
