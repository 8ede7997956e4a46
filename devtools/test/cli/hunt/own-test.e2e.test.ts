/**
 * Tests which calls hunt races against each other by default, and that it replays each request in a process that has
 * the stubs and routes of the request's original test.
 * @module-tag slow
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { application, project } from './project.ts'

const ACCOUNTS = 'create table account (id uuid primary key, name text, balance int)'
const own = (code: string) => `const [account] = await q('select * from account where id = $1', [server.user])
  if (account === undefined) return [403]
  ${code}`
/** Simulates a separate test for each request. Each test stubs the logged-in user. */
const STUBBED = `for (const route of Object.keys(routes)) {
  server.user = crypto.randomUUID()
  await q('truncate account')
  await q("insert into account values ($1, 'old', 100)", [server.user])
  await send(route, { id: server.user })
}`

it('finds a race in a test that stubs the login, and writes a race file that fails until the fix', async () => {
  const { hunt, run, url } = await application(ACCOUNTS, {
    routes: {
      'GET /balance': own('return [200, account]'),
      'POST /withdraw': own(
        `await q('update account set balance = ' + (process.env.FIXED ? 'balance - 30' : account.balance - 30) + ' where id = $1', [body.id])`,
      ),
    },
    client: STUBBED.replace(
      '{ id: server.user }',
      `route.startsWith('GET') ? undefined : { id: server.user }`,
    ),
  })
  const { out, all } = await hunt('--json')
  expect(JSON.parse(out).races, all).toMatchObject([
    {
      difference: expect.stringContaining('70 instead of 40'),
      remedy: expect.not.stringContaining('not tried'),
    },
  ])
  const line = `race races --no-remedies --schedules 10 --store ${url}`
  expect(await run(line)).toMatchObject({ code: 1 })
  expect(await run(line, { FIXED: '1' })).toMatchObject({ code: 0 })
})

it('races two routes against each other and checks for crashes, even if the login is stubbed', async () => {
  const { hunt } = await application(ACCOUNTS, {
    routes: {
      'POST /deposit': own(`await q('update account set balance = balance + 1 where id = $1', [body.id])
        await q("update account set name = 'rich' where id = $1", [body.id])`),
      'POST /rename': own(
        `await q("update account set name = 'new', balance = $2 where id = $1", [body.id, account.balance])`,
      ),
    },
    client: STUBBED,
  })
  const { out, all } = await hunt('--json --no-remedies')
  expect(JSON.parse(out), all).toMatchObject({
    races: [{ difference: expect.stringContaining('balance is 100 instead of 101') }],
    gaps: [],
    notSearched: [],
  })
})

it('reruns only the Vitest file that it needs, and replays a Hono request that depends on a spy', async () => {
  const { run, rows, folder } = await project()
  await rows(ACCOUNTS)
  const suite = (test: string) => `import { appendFileSync } from 'node:fs'
    import { Hono } from 'hono'
    import pg from 'pg'
    import { afterAll, it, vi } from 'vitest'
    const [pool, auth, id] = [new pg.Pool({ connectionString: process.env.DATABASE_URL }), { session() {} }, crypto.randomUUID()]
    const app = new Hono().get('/count', async (c) => c.json(await pool.query('select from account').then(() => 1)))
    app.post('/withdraw', async (c) => {
      const [account] = (await pool.query('select * from account where id = $1', [auth.session()])).rows
      if (account?.id !== (await c.req.json()).id) return c.json({}, 401)
      return c.json(await pool.query('update account set balance = $2 where id = $1', [account.id, account.balance - 30]).then(() => 1))
    })
    afterAll(() => pool.end())
    it('works', async () => { ${test} })`
  writeFileSync(
    folder.file('a.test.mjs'),
    suite(`await app.request('/count'); appendFileSync('ended.txt', '.')`),
  )
  writeFileSync(
    folder.file('b.test.mjs'),
    suite(`await pool.query("insert into account values ($1, 'ada', 100)", [id])
      vi.spyOn(auth, 'session').mockReturnValue(id)
      await app.request('/withdraw', { method: 'POST', body: JSON.stringify({ id }) })`),
  )
  const { out, all } = await run(
    'hunt --no-remedies -- node node_modules/vitest/vitest.mjs run --no-file-parallelism',
  )
  expect(out, all).toContain('balance is 70 instead of 40')
  expect(readFileSync(folder.file('ended.txt'), 'utf8')).toBe('.')
})

it('stops sending requests to a test process that keeps responding with 404', async () => {
  const tables = ['stock', 'carts', 'orders', 'pages', 'users', 'lists']
  const { hunt, folder } = await application(
    ['exports', ...tables].map((name) => `create table ${name} as select 1 as id, 10 as n`).join(';'),
    {
      routes: {
        '*': `const name = request.url.slice(1)
          if (!server.names.includes(name)) return [404, (await import('node:fs')).appendFileSync('misdirected.txt', name + ' ')]
          const [{ n }] = await q('select n from ' + name + ' where id = 1')
          await q('update ' + name + ' set n = ' + (name === 'stock' ? n - 1 : 'n - 1') + ' where id = 1')`,
      },
      client: `for (server.names of [['exports'], ${JSON.stringify(tables)}]) for (const name of server.names) await send('POST /' + name)`,
    },
  )
  writeFileSync(folder.file('misdirected.txt'), '')
  const { code, all } = await hunt()
  expect(code, all).toBe(1)
  // The first test process serves only /exports. It returns 404 for /stock, which hunt tries first, and then serves
  // /exports. After three more 404s in a row, hunt stops using that process.
  const misdirected = readFileSync(folder.file('misdirected.txt'), 'utf8').trim().split(' ')
  expect([...new Set(misdirected)]).toEqual(['stock', 'carts', 'orders', 'pages'])
})

it.each([
  ['the application', 'crypto.randomUUID()', ''],
  ['the application', 'crypto.randomUUID()', '--all-pairs '],
  ['the server', 'undefined', '--all-pairs '],
])('finds no race between a create and an edit if %s generates the id (%s) %s', async (_, id, option) => {
  const { hunt } = await application(
    `create table product (id uuid primary key default gen_random_uuid(), name text, slug text);
    create table variant (product_id uuid references product, name text)`,
    {
      routes: {
        'POST /product': `const given = ${id}
          const [{ id }] = await (given ? q("insert into product (id, name) values ($1, 'old') returning id", [given]) : q("insert into product (name) values ('old') returning id"))
          await q("update product set slug = 'old' where id = $1", [id])
          await q("insert into variant (product_id, name) values ($1, 'old')", [id])
          return [201, (await q('select * from product where id = $1', [id]))[0]]`,
        'PATCH /product': `if ((await q('select * from product where id = $1', [body.id])).length === 0) return [404]
          await q('select * from variant where product_id = $1', [body.id])
          await q("update product set name = 'new' where id = $1", [body.id])`,
      },
      client: `await q('truncate product, variant')
        await send('PATCH /product', { id: (await (await send('POST /product')).json()).id })`,
    },
  )
  const { code, all } = await hunt(`${option}--no-remedies`)
  expect(code, all).toBe(0)
})

it('says which pairs of routes it has left out, and searches them with --all-pairs', async () => {
  const leave = (own: string, other: string) =>
    `if ((await q('select from doctor where id = ${other} and is_on_call')).length === 0) return [409]
    await q('update doctor set is_on_call = false where id = ${own}')`
  const { hunt } = await application(
    'create table doctor as select generate_series(1, 2) as id, true as is_on_call',
    {
      routes: { 'POST /ada/leave': leave('1', '2'), 'POST /bob/leave': leave('2', '1') },
      client: `for (const route of Object.keys(routes)) {
      await q('update doctor set is_on_call = true')
      await send(route)
    }`,
    },
  )
  expect(await hunt()).toMatchObject({
    code: 0,
    out: expect.stringContaining('Left out: 1 pair of different routes. --all-pairs searches it.'),
  })
  const { code, all } = await hunt('--no-remedies --all-pairs')
  expect(code, all).toBe(1)
  expect(all).not.toContain('Left out')
})
