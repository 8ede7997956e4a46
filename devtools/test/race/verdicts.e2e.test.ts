/** Tests code with a known verdict: races that are easy to miss, and correct code that looks like a race. */
import { randomBytes, randomUUID } from 'node:crypto'
import { setTimeout as delay } from 'node:timers/promises'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { type FreshPool, freshPool } from '#support/postgres'
import {
  defineRace,
  explore,
  type RaceDatabase,
  type RaceDefinition,
  renderReport,
} from '../../src/race/index.ts'

let db: FreshPool
const query = (text: string, values?: unknown[]) => db.pool.query(text, values)
beforeAll(async () => {
  db = await freshPool()
  await query(`
    create table job (id serial primary key, due timestamptz not null, runs int not null);
    create table session (id int primary key, owner text, until_ms bigint not null);
    create table event (id uuid primary key default gen_random_uuid(), what text, at date default current_date, took_ms numeric);
    create table ticket (id serial primary key, number int, code text, data jsonb);
    create table purse (id int, cents bigint, data jsonb) partition by range (id);
    create table purse_low partition of purse for values from (0) to (10);
    create table seat (id int primary key, holder text, guest int references seat);
    create function take_seat(who text) returns void language plpgsql as $$
      begin if not exists (select from ticket where code = who) then insert into ticket (code) values (who); end if; end $$;
    create function refuse() returns trigger language plpgsql as $$
      begin if new.runs > 1 then raise exception 'it has run'; end if; return new; end $$;
    create trigger once before update on job for each row when (new.due < 'epoch') execute function refuse()`)
})
afterAll(() => db.drop())

const SETUP = `delete from job; delete from session; delete from event; delete from ticket; delete from purse; delete from seat;
  insert into job (due, runs) values (now(), 0); insert into session values (1, null, 0);
  insert into purse values (1, 9007199254740993, '{"points": 9007199254740993}'); insert into seat values (1, null, null)`

const runSearch = (tasks: RaceDefinition['tasks']) => {
  const setup = (on: RaceDatabase) => on.query(SETUP)
  return explore(defineRace('verdict', { store: db.pool, setup, tasks }), { schedules: 60, remedies: false })
}
const two = (task: (who: string) => Promise<unknown>) => ({ ann: () => task('ann'), ben: () => task('ben') })

const races: Record<string, RaceDefinition['tasks']> = {
  'a job that is due at this moment runs twice': two(async () => {
    const { rows } = await query('select id from job where due <= $1 and runs = 0', [new Date()])
    if (rows.length > 0) await query('update job set runs = runs + 1 where id = $1', [rows[0].id])
  }),
  'one of two extensions of a session is lost': two(async () => {
    const { rows } = await query('select until_ms from session')
    await query('update session set until_ms = $1', [
      Math.max(Number(rows[0].until_ms), Date.now()) + 3_600_000,
    ])
  }),
  'two tickets get the same number, which is not a generated id': two(async () => {
    const { rows } = await query('select count(*)::int as sold from ticket')
    await query('insert into ticket (code) values ($1)', ['day'])
    return { ticketId: rows[0].sold + 1 }
  }),
  'a function checks and inserts in one statement': two(
    async () => void (await query(`select take_seat('x')`)),
  ),
  'a lost update changes only the last digit of a bigint in a partitioned table': two(async (who) => {
    const { rows } = await query('select cents from purse where id = 1')
    await query('update purse set cents = $1 where id = 1', [
      String(BigInt(rows[0].cents) + BigInt(who.length)),
    ])
  }),
  'a lost update changes only the last digit of a number in JSON': two(async (who) => {
    const { rows } = await query(`select data->>'points' as points from purse where id = 1`)
    const next = BigInt(rows[0].points) + (who === 'ann' ? 1n : 2n)
    await query(`update purse set data = jsonb_build_object('points', $1::numeric) where id = 1`, [
      String(next),
    ])
  }),
}

describe('finds the race:', () => {
  it.each(Object.entries(races))('%s', async (_, tasks) => {
    const report = await runSearch(tasks)
    expect(report.finding, renderReport(report)).toBeDefined()
  })
})

describe('a job that `setup` schedules for the current time', () => {
  it('is due for the tasks, even if the query for the database time is slow', async () => {
    const { query: send } = pg.Client.prototype
    onTestFinished(() => void Object.assign(pg.Client.prototype, { query: send }))
    Object.assign(pg.Client.prototype, {
      query(...args: unknown[]) {
        const reply = Reflect.apply(send, this, args)
        return /clock_timestamp/.test(String(args[0])) ? reply.finally(() => delay(300)) : reply
      },
    })
    const report = await runSearch(races['a job that is due at this moment runs twice'] ?? {})
    expect(report.finding?.preemptions, renderReport(report)).toBe(1)
  })

  it('is due for the tasks in every run, even if the final rows do not contain a date', async () => {
    let dueMs = 0
    let early = 0
    const setup = async (on: RaceDatabase) => {
      const { rows } = await on.query('select extract(epoch from clock_timestamp()) * 1000 as ms')
      dueMs = Number((rows[0] as { ms: string }).ms)
    }
    const tasks = two(async () => {
      if (Date.now() < dueMs) early += 1
      for (let step = 0; step < 3; step += 1) await query('select 1')
    })
    await explore(defineRace('due', { store: db.pool, setup, tasks }))
    expect(early).toBe(0)
  })
})

const correct: Record<string, RaceDefinition['tasks']> = {
  'rows with random ids, dates, durations and codes': two(async (who) => {
    const began = Date.now()
    const code = randomBytes(9).toString('base64url')
    await query('insert into event (what) values ($1)', [`${who} entered as ${code}`])
    await query('insert into event (what, took_ms) values ($1, $2)', [who, Date.now() - began])
    return { url: `https://example.org/e/${code}`, request: randomUUID() }
  }),
  'generated ids in texts, JSON and returned values': two(async (who) => {
    const { rows } = await query('insert into ticket (code) values ($1) returning id', [who])
    const { id } = rows[0]
    await query('update ticket set data = $1 where id = $2', [{ self: `/tickets/${id}`, id }, id])
    return `<a href="/tickets/${id}">${who}</a>`
  }),
  'a lease whose expiry is computed by the process and checked by the database': two(async (who) => {
    const { rowCount } = await query(
      'update session set owner = $1, until_ms = $2 where until_ms < extract(epoch from now()) * 1000',
      [who, Date.now() + 30_000],
    )
    return rowCount === 1 ? 'held' : 'busy'
  }),
  'a list without an order, as rows and as one value': {
    ann: async () => void (await query(`insert into event (what) values ('a')`)),
    ben: async () => void (await query(`insert into event (what) values ('b')`)),
    list: async () => {
      const { rows } = await query('select what from event')
      const all = await query('select json_agg(event.what) as all from event')
      return [rows.length === all.rows[0].all?.length ? rows.map(({ what }) => what).join() : '']
    },
  },
  'a refusal by a trigger that a library wraps': two(async () => {
    try {
      await query(`update job set runs = runs + 1, due = '1960-01-01'`)
    } catch (error) {
      throw new Error('the request failed', { cause: { meta: String(error) } })
    }
  }),
}

describe('finds no race in', () => {
  it.each(Object.entries(correct))('%s', async (_, tasks) => {
    const report = await runSearch(tasks)
    expect(report.finding && renderReport(report, { full: true })).toBeUndefined()
    expect(report.ok, renderReport(report)).toBe(true)
  })
})

describe('a search', () => {
  it('reports a transaction that is sent through `pool.query`', async () => {
    const { finding } = await runSearch(
      two(async () => {
        await query('begin')
        await query('update session set owner = $1', ['x'])
        await query('commit')
      }),
    )
    expect(finding).toMatchObject({ anomaly: 'transaction left open', preemptions: 0 })
  })

  it('reports a shared connection if all requests use the same client', async () => {
    const client = new pg.Client(db.pool.options)
    await client.connect()
    try {
      const order = (end: string) => async () => {
        await client.query('begin')
        await client.query(`insert into ticket (code) values ('x')`)
        await client.query(end)
      }
      const { finding } = await runSearch({ paid: order('commit'), cancelled: order('rollback') })
      expect(finding?.anomaly).toBe('shared connection')
      expect(finding?.remedy).toContain('share one connection')
    } finally {
      await client.end()
    }
  })

  it('passes, and lists the tasks as refused, if a unique violation occurs only under concurrency', async () => {
    const visit = async () => {
      const { rows } = await query('select from seat where id = 7')
      if (rows.length === 0) await query('insert into seat values (7)')
    }
    const report = await runSearch({ ann: visit, ben: visit })
    expect(report).toMatchObject({ ok: true, finding: undefined })
    expect(report.refused.map(({ task }) => task).sort()).toEqual(['ann', 'ben'])
    expect(renderReport(report)).toMatch(/ann was refused in some schedules.*duplicate key/)
  })

  it('does not pass if the tasks never reach the database or always fail', async () => {
    expect(await runSearch(two(async (who) => who))).toMatchObject({
      ok: false,
      finding: undefined,
      untested: [
        expect.stringContaining('ann reached neither'),
        expect.stringContaining('ben reached neither'),
      ],
    })
    const report = await runSearch(two(() => query('update nothing set n = 1')))
    expect(report).toMatchObject({
      ok: false,
      finding: undefined,
      failing: [{ task: 'ann' }, { task: 'ben' }],
    })
  })

  it('reports an in-memory cache that `setup` does not reset, unless the cache expires', async () => {
    let known = false
    const once = async () => {
      if (!known) await query(`insert into ticket (code) values ('first')`)
      known = true
      await query('select from ticket')
    }
    expect((await runSearch({ ann: once, ben: once })).finding).toMatchObject({
      anomaly: 'state outlives setup',
      explanation: expect.stringContaining('ticket has 1 row, then 0 rows'),
    })
    let knownUntil = 0
    const forAMinute = async () => {
      if (Date.now() < knownUntil) return
      const { rows } = await query('select from ticket')
      if (rows.length === 0) await query(`insert into ticket (code) values ('first')`)
      knownUntil = Date.now() + 60_000
    }
    expect((await runSearch({ ann: forAMinute, ben: forAMinute })).finding?.anomaly).toBe('check-then-insert')
  })

  it('reports a violated invariant even if it fails without concurrency', async () => {
    const tasks = two((who) => query('update session set owner = $1', [who]))
    const invariant = async (on: RaceDatabase) =>
      (await on.query('select from session where owner is null')).rows.length > 0
    const setup = (on: RaceDatabase) => on.query(SETUP)
    const { finding } = await explore(defineRace('invariant', { store: db.pool, setup, tasks, invariant }), {
      remedies: false,
    })
    expect(finding).toMatchObject({
      anomaly: 'invariant violated',
      preemptions: 0,
      explanation: expect.stringContaining('without concurrency: ann, then ben'),
    })
  })
})
