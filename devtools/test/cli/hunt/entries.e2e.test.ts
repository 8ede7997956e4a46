/**
 * Tests what an entry of the report says: its headline, its remedy, and its routes.
 * @module-tag slow
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import type { HuntFinding } from '../../../src/hunt/search/findings/finding.ts'
import { application, TRANSACTION } from './project.ts'

async function hunted(schema: string, routes: Record<string, string>, client: string, options = '') {
  const { hunt } = await application(schema, { routes, client })
  const { out, ...result } = await hunt(`--json${options}`)
  return { ...result, races: JSON.parse(out).races as HuntFinding[] }
}

it('proposes a unique constraint instead of locking a missing row, and passes once it is added', async () => {
  const schema = 'create table post (id int primary key, seen int); create table vote (post int, voter text)'
  const vote = `await q('update post set seen = seen + 1 where id = 1')
    if ((await q("select from vote where post = 1 and voter = 'ada'")).length > 0) return [200]
    await q("insert into vote values (1, 'ada')")`
  const client = `${TRANSACTION}\nawait q('truncate post, vote; insert into post values (1, 0)'); await send('POST /vote')`
  const untried = await hunted(schema, { 'POST /vote': vote }, client, ' --no-remedies')
  expect(untried.races[0]?.remedy, untried.all).not.toMatch(/lock/)
  const { races, all } = await hunted(schema, { 'POST /vote': vote }, client)
  expect(races[0]?.remedy, all).toMatch(
    /^a unique constraint: UNIQUE \(post, voter\) on vote .*23505.*one transaction around all statements/,
  )
  const repaired = await hunted(
    `${schema}; create unique index on vote (post, voter)`,
    { 'POST /vote': `return transaction('begin', ['23505'], async (q) => { ${vote} })` },
    client,
  )
  expect(repaired.code, repaired.all).toBe(0)
})

it('proposes no unique constraint that the table already has', async () => {
  const { races, all } = await hunted(
    'create table member (email text unique)',
    {
      'POST /signup': `if ((await q("select from member where email = 'a@b'")).length > 0) return [409]
        await q("insert into member values ('a@b')")`,
    },
    `await q('truncate member'); await send('POST /signup')`,
  )
  expect(races[0]?.remedy, all).toBe(
    'catch the unique violation (or use INSERT … ON CONFLICT) and repeat the check',
  )
})

it('proposes ordered locks for a transfer, so that opposite transfers do not deadlock after the fix', async () => {
  const schema = 'create table account (id int primary key, balance int)'
  const transfer = `const [from] = await q('select balance from account where id = $1', [body.from])
    const [to] = await q('select balance from account where id = $1', [body.to])
    await q('update account set balance = $2 where id = $1', [body.from, from.balance - 30])
    await q('update account set balance = $2 where id = $1', [body.to, to.balance + 30])`
  const client = `${TRANSACTION}\nawait q('truncate account; insert into account values (1, 100), (2, 100)')
    await send('POST /transfer', { from: 1, to: 2 }); await send('POST /transfer', { from: 2, to: 1 })`
  const { races, all } = await hunted(schema, { 'POST /transfer': transfer }, client)
  expect(races[0]?.remedy, all).toMatch(/^ordered row locks on account.*ORDER BY(?!.*not tried)/)
  const lock = `await q('select from account where id in ($1, $2) order by id for no key update', [body.from, body.to])`
  const repaired = await hunted(
    schema,
    { 'POST /transfer': `return transaction('begin', [], async (q) => { ${lock}\n${transfer} })` },
    client,
  )
  expect(repaired.code, repaired.all).toBe(0)
})

it('reports only the column with a stale value, and omits a column that some serial order explains', async () => {
  const { races, all } = await hunted(
    'create table task (id int primary key, title text, assignee text); create table notification (id int, title text)',
    {
      'PUT /task': `const [task] = await q('select * from task where id = 1')
        if (body.title) return void (await q('update task set title = $1, assignee = $2 where id = 1', [body.title, body.assignee]))
        await q('with changed as (update task set assignee = $1 where id = 1) insert into notification values (1, $2)', [body.assignee, task.title])`,
    },
    `await q("truncate task, notification; insert into task values (1, 'old', 'nobody')")
    await send('PUT /task', { assignee: 'ada' }); await send('PUT /task', { title: 'new', assignee: 'bob' })`,
    ' --no-remedies',
  )
  expect(races, all).toMatchObject([
    { rank: 'wrong rows', difference: expect.stringContaining("title is 'old' instead of 'new'") },
  ])
  expect(races[0]?.difference).not.toContain('assignee')
})

it('groups unhandled duplicate key errors in one entry, and accepting it does not cover new routes', async () => {
  const tables = ['tag', 'team', 'topic']
  const { hunt, folder } = await application(
    tables.map((table) => `create table ${table} (name text unique)`).join(';'),
    {
      routes: {
        ...Object.fromEntries(
          tables.map((table) => [
            `POST /${table}`,
            `if ((await q("select from ${table} where name = 'a'")).length > 0) return [409]
            await q("insert into ${table} values ('a')")`,
          ]),
        ),
        'GET /health': '',
        'GET /version': '',
      },
      client: `await q('truncate ${tables}')
        for (const route of Object.keys(routes).filter((one) => one !== 'POST /topic')) await send(route)`,
    },
  )
  const { code, out, all } = await hunt('--no-remedies --html h.html --sarif h.sarif')
  expect(code, all).toBe(1)
  expect(out.match(/^RACE /gm), all).toHaveLength(1)
  expect(out).toMatch(
    /the same unhandled duplicate key is in 1 more route:\n {4}POST \/team at app\.mjs:\d+\n/,
  )
  expect(out).toContain('1 race confirmed')
  expect(readFileSync(folder.file('h.html'), 'utf8')).toContain('2 calls to 2 routes sent no SQL')
  expect(out).not.toContain('/health')
  expect(readFileSync(folder.file('h.html'), 'utf8').match(/<details/g)).toHaveLength(1)
  // SARIF still has one alert per route, because code scanning attaches alerts to source lines.
  expect(readFileSync(folder.file('h.sarif'), 'utf8').match(/holdfastFinding/g)).toHaveLength(2)

  writeFileSync(
    folder.file('races/accepted.json'),
    /^ {2}\{.*\}$/ms.exec(out.split('To accept')[1] ?? '')?.[0] ?? '',
  )
  const app = folder.file('app.mjs')
  writeFileSync(app, readFileSync(app, 'utf8').replace("one !== 'POST /topic'", 'one'))
  const grown = await hunt('--json --no-remedies')
  expect(JSON.parse(grown.out), grown.all).toMatchObject({
    races: [{ pair: ['POST /topic', 'POST /topic'], otherRoutes: [] }],
    accepted: [{}, {}],
  })
})

it("reports the route's own write instead of the timestamp update in a shared middleware", async () => {
  const schema = 'create table member (id int primary key, is_admin boolean, last_active timestamptz)'
  const signIn = `const [me] = await q('select * from member where id = 1')
    await q('update member set last_active = $1 where id = 1', [new Date()])`
  const routes = {
    'POST /resign': `${signIn}
      if (!me.is_admin) return [403]
      await q('update member set is_admin = false where id = 1')`,
    ...Object.fromEntries(
      [1, 2, 3, 4].map((n) => [`GET /page${n}`, `${signIn}\nawait q('select ${n} from member')`]),
    ),
  }
  const client = `await q('truncate member; insert into member values (1, true)')
    for (const route of ${JSON.stringify(Object.keys(routes))}) await send(route)`
  const { races, all } = await hunted(schema, routes, client, ' --no-remedies')
  expect(races, all).toMatchObject([{ pair: ['POST /resign', 'POST /resign'], otherRoutes: [] }])
  expect(JSON.stringify(races[0]?.steps)).toContain('set is_admin')
})
