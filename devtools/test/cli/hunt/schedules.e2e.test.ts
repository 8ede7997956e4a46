/**
 * Tests which schedules the first pass of `holdfast hunt` runs, how many, and what it prints while it runs.
 * @module-tag slow
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import type { RunCounts } from '../../../src/hunt/search/confirm.ts'
import type { HuntFinding } from '../../../src/hunt/search/findings/finding.ts'
import { application, BANK } from './project.ts'

const WITHDRAW = `const [{ balance }] = await q('select balance from account')
  await q('update account set balance = $1', [balance - 30])`
const POSTS =
  'create table post (id int primary key, title text, likes int not null default 0, is_hidden bool)'
const withPost = (code: string) => `const [post] = await q('select * from post where id = 1')
  if (post === undefined) return [404]
  ${code}`
const eachOnNewPost = `for (const route of Object.keys(routes)) {
  await q("delete from post; insert into post (id, title) values (1, 'old')")
  await send(route)
}`

interface Report {
  readonly races: readonly HuntFinding[]
  readonly notes: readonly HuntFinding[]
  readonly sharingRoutes: readonly string[]
  readonly runs: RunCounts
  readonly suspects: readonly unknown[]
  readonly notSearched: readonly unknown[]
}

async function hunted(schema: string, routes: Record<string, string>, client: string, options = '') {
  const { hunt } = await application(schema, { routes, client })
  const { out, ...result } = await hunt(`${options}--json --no-remedies`)
  return { ...result, ...(JSON.parse(out) as Report) }
}

it('finishes five routes on one table with few runs', async () => {
  const { races, runs, notSearched, all } = await hunted(
    POSTS,
    {
      'GET /post': withPost('return [200, post]'),
      'GET /rank': withPost(
        `return [200, await q('select count(*) from post where likes > $1', [post.likes])]`,
      ),
      'POST /like': withPost(`await q('update post set likes = likes + 1 where id = 1')`),
      'POST /hide': withPost(`await q('update post set is_hidden = true where id = 1')`),
      'POST /rename': withPost(
        `await q("update post set title = 'new', likes = $1 where id = 1", [post.likes])`,
      ),
    },
    eachOnNewPost,
  )
  expect(races, all).toMatchObject([{ pair: expect.arrayContaining(['POST /rename', 'POST /like']) }])
  expect(notSearched).toEqual([])
  expect(runs.firstPass + runs.deeper).toBeLessThanOrEqual(150)
})

it('finds a race in a route whose requests were all rejected in the tests', async () => {
  const unless = (
    other: string,
    own: string,
  ) => `if ((await q('select from ${other} where id = 1')).length > 0) return [409]
    await q('insert into ${own} values (1) on conflict do nothing')`
  const { races, all } = await hunted(
    'create table shipment (id int primary key); create table refund (id int primary key)',
    { 'POST /ship': unless('refund', 'shipment'), 'POST /cancel': unless('shipment', 'refund') },
    `await q('delete from shipment'); await send('POST /ship'); await send('POST /cancel')`,
  )
  expect(races, all).toMatchObject([{ pair: ['POST /ship', 'POST /cancel'], harm: 'rows' }])
})

it('groups routes in one note if they all fail when a row is deleted between two reads', async () => {
  const reader = (column: string) =>
    withPost(
      `return [200, (await q('select ${column} from post where title = $1', [post.title]))[0].${column}]`,
    )
  const { races, notes, all } = await hunted(
    POSTS,
    {
      'GET /likes': reader('likes'),
      'GET /state': reader('is_hidden'),
      'GET /id': reader('id'),
      'POST /purge': `await q('delete from post where id = 1')`,
    },
    eachOnNewPost,
    '--all-pairs ',
  )
  expect(races, all).toEqual([])
  expect(notes).toMatchObject([{ id: expect.stringMatching(/^post-purge-/), rank: 'error beside a delete' }])
  expect(notes.flatMap(({ pair, otherRoutes }) => [...pair, ...otherRoutes])).toHaveLength(4)
})

it('reports a route that writes back stale values once, even if it can overwrite several other routes', async () => {
  const { races, all } = await hunted(
    POSTS,
    {
      'POST /like': `await q('update post set likes = likes + 1 where id = 1')`,
      'POST /hide': `await q('update post set is_hidden = true where id = 1')`,
      'POST /save': withPost(
        `await q('update post set likes = $1, is_hidden = $2 where id = 1', [post.likes, post.is_hidden])`,
      ),
    },
    eachOnNewPost,
  )
  expect(races, all).toMatchObject([{ otherRoutes: [], id: expect.stringMatching(/^post-save-/) }])
})

it('finds the race in a transaction that inserts first and checks the limit afterwards', async () => {
  const { races, all } = await hunted(
    'create table seat (id serial primary key)',
    {
      'POST /book': `const db = await pool.connect()
        await db.query('begin')
        await db.query('insert into seat default values')
        const isFull = (await db.query('select from seat')).rowCount > 1
        await db.query(isFull ? 'rollback' : 'commit').finally(() => db.release())
        return [isFull ? 409 : 200]`,
    },
    `await q('delete from seat'); await send('POST /book')`,
  )
  expect(races, all).toMatchObject([{ difference: expect.stringContaining('seat: 1 row too many') }])
})

it('confirms a race in which an upsert recreates a deleted row with a new timestamp', async () => {
  const { races, all } = await hunted(
    `${POSTS}; alter table post add created timestamptz default now()`,
    {
      'DELETE /post': `await q('delete from post where id = 1')`,
      'PUT /post': withPost(
        `await q("insert into post (id, title) values (1, 'new') on conflict (id) do update set title = 'new'")`,
      ),
    },
    eachOnNewPost,
    '--all-pairs ',
  )
  expect(races, all).toMatchObject([{ difference: expect.stringContaining('post: 1 row too many') }])
})

it('finds a race in the code that handles a failed insert, which requires interrupting both requests', async () => {
  const { races, all } = await hunted(
    'create table member (name text primary key, first text, last text)',
    {
      'POST /invite': `await q("insert into member (name) values ('john') on conflict do nothing")
        await q("update member set last = 'Lennon' where name = 'john'")`,
      'POST /rename': `if ((await q("select * from member where name = 'john'")).length > 0)
          return void (await q("update member set first = 'John' where name = 'john'"))
        await q("insert into member (name, first) values ('john', 'John')").catch(async () => {
          const [{ last }] = await q("select last from member where name = 'john'")
          await q("update member set first = 'John', last = $1 where name = 'john'", [last])
        })`,
    },
    `await q('delete from member'); await send('POST /invite'); await send('POST /rename')`,
    '--all-pairs ',
  )
  expect(races, all).toMatchObject([{ difference: expect.stringContaining('last is null') }])
})

it('reports a race in a middleware once, although six routes use that middleware', async () => {
  const tables = ['a', 'b', 'c', 'd', 'e', 'f']
  const { races, sharingRoutes, runs, suspects, err, all } = await hunted(
    `${BANK}; ${tables.map((table) => `create table ${table} ()`).join(';')}; alter table account add id int default 1`,
    Object.fromEntries(
      tables.map((table) => [`GET /${table}`, `await middleware(); await q('select from ${table}')`]),
    ),
    `async function middleware() { await charge() }
    async function charge() {
      const [{ balance }] = await q('select balance from account where id = 1')
      await q('update account set balance = $1 where id = 1', [balance - 1])
    }
    for (const route of Object.keys(routes)) await send(route)`,
  )
  expect(races, all).toMatchObject([{ id: expect.stringMatching(/^charge-/) }])
  const confirmed = new Set(races.flatMap(({ pair, otherRoutes }) => [...pair, ...otherRoutes]))
  expect([...confirmed, ...sharingRoutes].sort()).toEqual(tables.map((table) => `GET /${table}`))
  expect(runs.firstPass).toBeLessThan(50)
  expect(suspects).toHaveLength(1)
  expect(err).toMatch(
    /unconfirmed:\n {2}GET \/a \(and 5 more routes\) reads a row of account.*\n( {4}at app\.mjs:\d+\n){2}.*searching/,
  )
})

it('passes if a race that was suspected from the recording is not confirmed', async () => {
  const { code, suspects, all } = await hunted(
    POSTS,
    { 'POST /hide': withPost(`await q('update post set is_hidden = true where id = 1')`) },
    eachOnNewPost,
  )
  expect({ code, suspects }, all).toMatchObject({ code: 0, suspects: [{ routes: ['POST /hide'] }] })
})

it('suggests a timeout that would let the search finish', async () => {
  const slow = `await q('select pg_sleep(0.3)'); ${WITHDRAW}`
  const { hunt } = await application(BANK, {
    routes: { 'POST /a': slow, 'POST /b': slow },
    client: 'for (const route of Object.keys(routes)) await send(route)',
  })
  const { out, all } = await hunt('--no-remedies --seconds 1')
  expect(out, all).toMatch(/--seconds \d+0 would finish.*not finished in time/s)
})

it('does not run unrelated test files to their end again when it replays a request', async () => {
  const { run, folder, url } = await application(BANK, {
    routes: { 'GET /balance': `await q('select balance from account')`, 'POST /withdraw': WITHDRAW },
    client: `await send(process.argv[1].endsWith('c.test.mjs') ? 'POST /withdraw' : 'GET /balance')
      ;(await import('node:fs')).appendFileSync('ended.txt', '.')`,
  })
  const files = ['a.test.mjs', 'b.test.mjs', 'c.test.mjs']
  for (const file of files) writeFileSync(folder.file(file), readFileSync(folder.file('app.mjs')))
  const { code, all } = await run(
    `hunt --no-remedies --store ${url} -- node --test --test-concurrency=1 ${files.join(' ')}`,
  )
  expect(code, all).toBe(1)
  expect(readFileSync(folder.file('ended.txt'), 'utf8')).toBe('...')
})
