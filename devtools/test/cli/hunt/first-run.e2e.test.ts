/**
 * Runs hunt on typical test suites: each test has its own rows and generated ids, and often opens no socket.
 * @module-tag slow
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { project } from './project.ts'

const SCHEMA = `create table monitor (
  id uuid primary key default gen_random_uuid(), slug text default md5(random()::text), token text, name text, pings int default 0)`

async function suite(code: string) {
  const user = await project()
  await user.rows(SCHEMA)
  writeFileSync(
    user.folder.file('app.mjs'),
    `import { randomBytes } from 'node:crypto'
    import { hunt } from 'holdfast-devtools'
    import { Hono } from 'hono'
    import pg from 'pg'
    const pool = new pg.Pool({ max: Number(process.env.POOL ?? 10) })
    const q = async (sql, ...values) => (await pool.query(sql, values)).rows[0]
    const create = () => q("insert into monitor (token, name) values ($1, 'old') returning *", randomBytes(9).toString('hex'))
    async function ping({ id, token }) {
      const { pings } = await q('select pings from monitor where id = $1 and token = $2', id, token)
      await q('update monitor set pings = $2 where id = $1', id, pings + 1)
    }
    ${code}
    await pool.end()`,
  )
  const options = `--no-remedies --store ${user.url}`
  return {
    ...user,
    hunt: (env = {}) => user.run(`hunt ${options} --junit hunt.xml -- node app.mjs`, env),
    repeat: () => user.run(`race races --schedules 10 ${options}`),
  }
}

it.each([
  [
    "Hono's app.request",
    `const app = new Hono().post('/ping/:id', async (c) => c.json([await c.env.ping(await c.req.json())]))
    const row = await create()
    await app.request('/ping/' + row.id, { method: 'POST', body: JSON.stringify(row) }, { ping })`,
  ],
  [
    "Fastify's inject",
    `const app = (await import('fastify')).default().post('/ping/:id', async ({ body }) => [await ping(body)])
    const row = await create()
    await app.inject().post('/ping/' + row.id).body(row)
    await app.close()`,
  ],
])('finds a race through %s', async (_, code) => {
  const { out, all } = await (await suite(code)).hunt()
  expect(out, all).toMatch(/RACE {2}POST \/ping\/:id .*pings is 1\s+instead\s+of\s+2/s)
})

it.each(['10', '1'])(
  'finds a race in an operation whose row has a generated id and secret, with a pool size of %s',
  async (POOL) => {
    const { hunt } = await suite(`const row = await create(); await hunt.operation('ping', () => ping(row))`)
    const { code, out, all } = await hunt({ POOL })
    expect(code, all).toBe(1)
    expect(out).toContain('ran in one process')
  },
)

it.each([
  ['generated', 'await create()', 2],
  ['fixed', `await q("insert into monitor (id, token) values (md5('')::uuid, 'a') returning *")`, 1],
])(
  'says whether it used one process or two for an operation that has an in-memory mutex and %s ids',
  async (_, row, expected) => {
    const { hunt } = await suite(`await q('delete from monitor')
    const row = ${row}
    let last = Promise.resolve()
    await hunt.operation('ping', () => (last = last.catch(() => {}).then(() => ping(row))))`)
    const { code, out, all } = await hunt()
    expect(code, all).toBe(expected)
    expect(out).toContain(expected === 2 ? 'ran in one process' : 'ran in two processes')
  },
)

it.each([
  ['monitor', 0],
  ['invoice', 2],
])(
  'passes only if a recorded request also writes the table that the tests write directly (table: %s)',
  async (table, expected) => {
    const { hunt, rows } = await suite(`await q('delete from ${table}')
    const app = new Hono().post('/monitors', async (c) => c.json(await create()))
    await app.request('/monitors', { method: 'POST' })`)
    await rows('create table invoice ()')
    const { code, all } = await hunt()
    expect(code, all).toBe(expected)
  },
)

it('does not let the timeout of a test runner fail the recording', async () => {
  const { run, folder, url } = await suite('')
  writeFileSync(
    folder.file('vitest.config.mjs'),
    'export default { test: { testTimeout: 1, hookTimeout: 1 } }',
  )
  writeFileSync(
    folder.file('slow.test.mjs'),
    `import { setTimeout } from 'node:timers/promises'
    import { beforeAll, it } from 'vitest'
    beforeAll(() => setTimeout(20))
    it('waits', () => setTimeout(20))`,
  )
  const { all } = await run(`hunt --store ${url} -- node node_modules/vitest/vitest.mjs run slow`)
  expect(all).toContain('no request was recorded')
  expect(all).not.toContain('the command exited with status')
})

/** Two routes, each with its own test, row and token. One looks the row up by slug, and the other by id. */
const twoTests = (encode: string, decode: string) => `
  const app = new Hono()
  app.post('/ping', async (c) => {
    const found = await q('update monitor set pings = pings + 1 where slug = $1 and token = $2 returning 1',
      ${decode}(c.req.query('m')), c.req.header('authorization'))
    return c.json({}, found ? 200 : 404)
  })
  app.post('/rename', async (c) => {
    const row = await q('select * from monitor where id = $1', ${decode}((await c.req.json()).id))
    if (row?.token !== c.req.header('authorization')) return c.json({}, 404)
    await q("update monitor set name = 'new', pings = $2 where id = $1", row.id, row.pings)
    return c.json({})
  })
  for (const path of ['/ping', '/rename']) {
    const { id, slug, token } = await create()
    await app.request(path + '?m=' + ${encode}(slug), { method: 'POST', headers: { authorization: token }, body: JSON.stringify({ id: ${encode}(id) }) })
  }`

it('finds and replays a race between routes that were recorded in different tests', async () => {
  const { hunt, repeat } = await suite(twoTests('', ''))
  const { out, all } = await hunt()
  expect(out, all).toMatch(/RACE .*ping.*pings is 0\s+instead\s+of\s+1/s)
  expect(out).not.toContain('GAP')
  expect(await repeat()).toMatchObject({ code: 1 })
})

it('races a request against a login from another test, using the token from that test', async () => {
  const { hunt } = await suite(`const app = new Hono()
    app.post('/sign-up', async (c) => c.json({ token: btoa((await create()).id) }))
    app.post('/ping', async (c) => {
      await q('update monitor set pings = pings + 1 where id = $1', atob(c.req.header('authorization')))
      return c.json({})
    })
    app.post('/sign-in', async (c) => {
      const row = await q('select * from monitor where id = $1', await c.req.text().then((text) => text.replaceAll('.', '-')))
      await q("update monitor set name = 'seen', pings = $2 where id = $1", row.id, row.pings)
      return c.json({})
    })
    const signUp = async () => (await (await app.request('/sign-up', { method: 'POST' })).json()).token
    await app.request('/ping', { method: 'POST', headers: { authorization: await signUp() } })
    await app.request('/sign-in', { method: 'POST', body: atob(await signUp()).replaceAll('-', '.') })`)
  const { out, all } = await hunt()
  expect(out, all).toMatch(/RACE .*sign-in.*pings is 0\s+instead\s+of\s+1/s)
})

it('exits with 2 if it cannot run two routes on the same row, and with 0 after `--accept-gaps`', async () => {
  const { hunt, run, folder } = await suite(twoTests('btoa', 'atob'))
  expect(await run('hunt --accept-gaps early')).toMatchObject({ code: 64 })
  const first = await hunt()
  expect(first.code, first.all).toBe(2)
  expect(first.out).toMatch(/GAP {2}POST \/ping × POST \/rename.*calls both on the same row.*--accept-gaps/s)
  expect(readFileSync(folder.file('hunt.xml'), 'utf8')).toContain('errors="1"')
  expect(await run(['hunt', '--accept-gaps', ' '])).toMatchObject({ code: 64 })
  expect(await run('hunt --accept-gaps reviewed')).toMatchObject({ code: 0 })
  expect(await hunt()).toMatchObject({ code: 0, out: expect.stringContaining('reviewed') })
  expect(readFileSync(folder.file('hunt.xml'), 'utf8')).toContain('errors="0"')
})
