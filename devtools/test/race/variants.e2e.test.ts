/**
 * The verdict must not depend on the spelling of a statement, on column names, or on the version of `pg`.
 * @module-tag slow
 */
import { randomBytes, randomUUID } from 'node:crypto'
import pg from 'pg'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { type FreshPool, freshPool, inTransaction } from '#support/postgres'
import {
  defineRace,
  explore,
  type RaceDefinition,
  type RaceOptions,
  renderReport,
} from '../../src/race/index.ts'

let db: FreshPool
const query = (text: string, values?: unknown[]) => db.pool.query(text, values)
const run = async (text: string, values?: unknown[]) => void (await query(text, values))
const JOIN = `insert into member (name) select 'm' where not exists (select from member)`

beforeAll(async () => {
  db = await freshPool()
  await query(`
    create table member (id serial primary key, name text, took_ms int);
    create table counter (id int primary key, n numeric, list jsonb);
    create table point (x int, n int);
    create table unused (id serial primary key);
    create procedure join_once() language sql as $$ ${JOIN} $$;
    create procedure add_and_commit() language plpgsql as $$ begin update counter set n = n + 1; commit; end $$`)
})
beforeEach(() =>
  run(
    `truncate member, counter, point, unused restart identity; insert into counter values (1, 0, '[3, 1, 2]')`,
  ),
)
afterAll(() => db.drop())

type Tasks = RaceDefinition['tasks']
const runSearch = (tasks: Tasks, options: RaceOptions = {}) =>
  explore(defineRace('verdict', { store: db.pool, tasks }), { schedules: 60, remedies: false, ...options })
const two = (task: (who: string) => Promise<unknown>) => ({ ann: () => task('ann'), ben: () => task('ben') })
const read = async (table = 'counter') => (await query(`select n from ${table}`)).rows[0].n
const add = () => run('update counter set n = n + 1')

async function expectRace(tasks: Tasks): Promise<void> {
  const report = await runSearch(tasks)
  expect(report.finding?.preemptions ?? 0, renderReport(report)).toBeGreaterThan(0)
}

async function expectClean(tasks: Tasks): Promise<void> {
  const report = await runSearch(tasks)
  expect(report.ok, renderReport(report)).toBe(true)
}

describe('a statement outside of a transaction', () => {
  it.each([
    `/* controller='members' */ ${JOIN}`,
    `-- name: Join :exec\n${JOIN}`,
    `${JOIN}; -- once`,
    `select 1; ${JOIN}`,
    'call join_once()',
    `do $$ begin ${JOIN}; end $$`,
  ])('can race with itself, although it is a single statement: %s', (text) =>
    expectRace(two(() => run(text))),
  )

  it.each(['call add_and_commit()', 'begin; update counter set n = n + 1; commit'])(
    'is not reported as a race if it contains its own COMMIT: %s',
    (text) => expectClean(two(() => run(text))),
  )
})

it('tries remedies on statements with comments', async () => {
  const tasks = two(async () => {
    const { rows } = await query('/* read */ select n from counter where id = 1 -- by id')
    await run('-- write\nupdate counter set n = $1 where id = 1', [Number(rows[0].n) + 1])
  })
  const text = renderReport(await runSearch(tasks, { remedies: true, schedules: 120 }))
  expect(text).toMatch(/acts on the data it read.*row lock +removes it.*version check +removes it/s)
})

it('reports a row lock as not tried if it cannot be added to the stale read', async () => {
  const tasks = two(async () => {
    await query('select name from member')
    await run('update counter set n = $1', [Number(await read('(select) one left join counter on true')) + 1])
  })
  const { finding } = await runSearch(tasks, { remedies: true })
  expect(finding?.remedies[0]).toMatchObject({
    remedy: 'row lock',
    result: 'not tried',
    reason: expect.stringContaining('the outer join at step 2'),
  })
})

it.each([
  [
    '(lower(name)) where took_ms is null',
    async () => {
      const { rowCount } = await query(
        'select id from member m where lower(m.name) = $1 and m.took_ms is null',
        ['m'],
      )
      if (rowCount === 0) await run('insert into member (name) values ($1)', ['M'])
    },
  ],
  [
    '(x, n)',
    async () => {
      const { rows } = await query('select max(n) from point where x = 7')
      await run('insert into point (x, n) values (7, $1)', [rows[0].max + 1])
    },
  ],
])('tries the unique index %s', async (key, task) => {
  await run('insert into point values (8, 1)')
  const { finding } = await runSearch(two(task), { remedies: true, schedules: 120 })
  expect(finding?.remedy).toContain(`UNIQUE ${key}`)
})

describe('a version of pg without getTransactionStatus', () => {
  beforeEach(() => {
    const { getTransactionStatus } = pg.Client.prototype as { getTransactionStatus?: unknown }
    Reflect.deleteProperty(pg.Client.prototype, 'getTransactionStatus')
    return () => void Object.assign(pg.Client.prototype, { getTransactionStatus })
  })

  it('schedules the implicit commit of a statement as a separate step', () =>
    expectRace(two(() => run(JOIN))))

  it('reports a transaction that is sent through pool.query', async () => {
    const { finding } = await runSearch(
      two(() =>
        run('begin')
          .then(add)
          .then(() => run('commit')),
      ),
    )
    expect(finding?.anomaly).toBe('transaction left open')
  })
})

describe('comparing outcomes', () => {
  it.each([
    ['the last decimal of a long number', '123456789012.12345678', '0.00000001'],
    ['an amount that resembles a generated id', '1100999000', '1'],
  ])('finds a lost update in %s', async (_, start, step) => {
    await run('update counter set n = $1', [start])
    await expectRace(two(async () => run('update counter set n = $1::numeric + $2', [await read(), step])))
  })

  it('finds a race in a table with a column named `x`, which is also an alias in our own queries', async () => {
    await run('insert into point values (1, 0)')
    await expectRace(two(async () => run('update point set n = $1', [(await read('point')) + 1])))
  })

  it.each([
    ['status', (n: string) => new Response(null, { status: n === '0' ? 201 : 200 })],
    ['body', (n: string) => Response.json({ n })],
  ])('finds a race that changes only the %s of a returned `Response`', (_, respond) =>
    expectRace(
      two(async () => {
        const n = await read()
        await add()
        return respond(n)
      }),
    ),
  )

  it('finds a race in a returned sum of 409, instead of treating the sum as an HTTP status', () =>
    expectRace({ add, sum: async () => 408 + Number(await read()) + Number(await read()) }))

  it('finds a race if a task swallows a serialization failure and reports success', () =>
    expectRace(
      two(async () => {
        const begin = 'begin isolation level serializable'
        await inTransaction(db.pool, (tx) => tx.query('update counter set n = n + 1'), begin).catch(() => {})
        return 'saved'
      }),
    ))

  it('finds a race if all tasks fail, although one task succeeds in each serial order', async () => {
    const report = await runSearch(
      two(async (who) => {
        await run('insert into member (name) values ($1)', [who])
        if ((await query('select from member')).rowCount === 1) return
        await run('delete from member where name = $1', [who])
        throw new Error('taken')
      }),
      { schedules: 300 },
    )
    expect(renderReport(report)).toMatch(/was refused in some schedules.*taken/)
  })
})

describe('the rows of a query without ORDER BY', () => {
  it('keep the order of their columns and of stored arrays', async () => {
    const text = `select 'z', json_agg(list), 'a', '[2, 1]'::json from counter`
    const { activity } = await runSearch(
      two(async () => (await db.pool.query({ text, rowMode: 'array' })).rows),
    )
    expect(activity[0]?.returned).toBe('[["z",[[3,1,2]],"a",[2,1]]]')
  })

  it.each([
    '/* list */ select name from member',
    'with everyone as (select name from member) select name from everyone',
    'select name from (select name from member) everyone',
    'select name, (select n from counter order by id limit 1) from member',
  ])('are sorted, so that their physical order in the table does not matter: %s', async (text) => {
    await run(`insert into member (name) values ('b'), ('a')`)
    const { activity } = await runSearch(two(async () => (await query(text)).rows.map(({ name }) => name)))
    expect(activity[0]?.returned).toBe('["a","b"]')
  })
})

describe('telling races from harmless variation', () => {
  it('finds no race if the tasks store and return an elapsed time in milliseconds', () =>
    expectClean(
      two(async (who) => {
        const began = Date.now()
        await add()
        await run('insert into member (name, took_ms) values ($1, $2)', [who, Date.now() - began])
        return `done in ${Date.now() - began}ms`
      }),
    ))

  it.each<[string, (beganMs: number) => unknown]>([
    ['a token in base64', () => randomBytes(9).toString('base64')],
    ['random bytes', () => randomBytes(16)],
    ['a random key', () => ({ [randomUUID()]: new Date() })],
    ['an HTTP date', () => new Date().toUTCString()],
    ['a timestamp with a prefix', () => `INV-${Date.now()}`],
    ['a duration', (beganMs) => performance.now() - beganMs],
  ])('finds no race if a task returns %s that each retry generates again', async (_, make) => {
    const tasks = two(async () => {
      const beganMs = performance.now()
      for (;;) {
        const { rowCount } = await query('update counter set n = n + 1 where n = $1', [await read()])
        const value = make(beganMs)
        if (rowCount === 1) return value
        await new Promise((resolve) => setTimeout(resolve, 1_000))
      }
    })
    const report = await runSearch(tasks, { schedules: 15 })
    expect(report.ok, renderReport(report)).toBe(true)
  })

  it('finds no race if an update leaves a row of a large table unchanged', async () => {
    await run('insert into member (took_ms) select 0 from generate_series(1, 2000)')
    await expectClean(
      two(async () => {
        if ((await read()) !== '0') return
        const { rowCount } = await query('update counter set n = 1 where n = 0')
        if (rowCount === 0) await run('update member set took_ms = 0 where id = 1')
      }),
    )
  })

  it.each([
    ['gets its old value back', 'update point set n = 0 where x = 1', expectClean],
    ['becomes equal to another row', 'update point set x = 2 where x = 1', expectRace],
    ['is inserted once more', 'insert into point values (1, 0)', expectRace],
  ])(
    'reports a race in a large table without a key only if its contents differ: a row %s',
    async (_, write, expectVerdict) => {
      await run('insert into point select x / 2, 0 from generate_series(1, 2000) x')
      await expectVerdict(
        two(async () => {
          if ((await read()) !== '0') return
          const { rowCount } = await query('update counter set n = 1 where n = 0')
          await run(rowCount === 0 ? write : 'update point set n = 5 where x = 9')
        }),
      )
    },
  )

  it('finds a race if a task returns a random number that another task has overwritten', () =>
    expectRace(
      two(async () => {
        const n = await read()
        if (n !== '0') return n
        return (await query('update counter set n = 100000 + floor(random() * 899999) returning n')).rows[0].n
      }),
    ))
})

describe('a search that cannot test the tasks', () => {
  it('throws if an in-memory rate limit changes the serial outcomes during the search', async () => {
    let calls = 0
    const limited = two(async () => {
      await read()
      await run('update counter set n = n + $1', [++calls > 12 ? 0 : 1])
    })
    await expect(runSearch(limited)).rejects.toThrow(/outlives setup/)
  })

  it.each([
    [
      'catches the error of a wrong statement',
      () =>
        read()
          .then(() => read('missing'))
          .catch(() => 'sorry'),
    ],
    ['returns status 500', () => read().then(() => ({ status: 500 }))],
    ['returns status 401', () => read().then(() => new Response(null, { status: 401 }))],
  ])('does not pass if a task always %s', async (_, task) => {
    expect(await runSearch({ ann: add, ben: task })).toMatchObject({ ok: false, failing: [{ task: 'ben' }] })
  })

  it('throws if the tasks and `store` use different databases', async () => {
    const other = await freshPool()
    try {
      await expect(runSearch(two(async () => void (await other.pool.query('select 1'))))).rejects.toThrow(
        /but the tasks use/,
      )
    } finally {
      await other.drop()
    }
  })

  it('does not pass if the timeout expires during the serial orders', async () => {
    expect(
      await runSearch(
        two(() => run(JOIN)),
        { seconds: 0.001 },
      ),
    ).toMatchObject({
      ok: false,
      untested: [expect.stringContaining('only serial orders')],
    })
  })
})

describe('the cleanup after a search', () => {
  const next = async (table: string) =>
    (await query(`insert into ${table} default values returning id`)).rows[0].id

  it('leaves a sequence at its first value if no task used it', async () => {
    await runSearch(two(add))
    expect(await next('unused')).toBe(1)
  })

  it('restores a sequence to the value that RESTART WITH gave it', async () => {
    await run('alter sequence member_id_seq restart with 500')
    await runSearch(two(() => run(JOIN)))
    expect(await next('member')).toBe(500)
  })
})
