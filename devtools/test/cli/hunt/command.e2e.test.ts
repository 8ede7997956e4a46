/** @module-tag slow */
import { once } from 'node:events'
import { cpSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { type AddressInfo, createServer as createTcpServer } from 'node:net'
import pg from 'pg'
import { expect, it, onTestFinished } from 'vitest'

import type { HuntFinding } from '../../../src/hunt/search/findings/finding.ts'
import { project } from './project.ts'

const clonesOf = (pid?: number) =>
  `select datname from pg_database where datname ~ '^holdfast_hunt_.*_${pid}_'`

it('finds the races of the example shop, caches the results, and finds none after the fix', async () => {
  const { run, rows, folder } = await project('examples/shop')
  const line = 'hunt --json --no-remedies --junit hunt.xml -- node --test'
  const first = await run(line)
  expect(first.code, first.all).toBe(1)
  const [buy, redeem] = ['POST /products/:sku/buy', 'POST /coupons/:code/redeem']
  const race = (pair: string[], difference: string) =>
    expect.objectContaining({
      pair,
      difference: expect.stringContaining(difference),
      remedy: expect.stringContaining('(not tried)'),
      file: expect.stringMatching(/^races\/.*\.race\.mjs$/),
    })
  expect(JSON.parse(first.out)).toEqual({
    requests: 6,
    conflicts: expect.any(Number),
    pairsLeftOut: expect.any(Number),
    runs: expect.objectContaining({ remedies: 0 }),
    searchSeconds: expect.any(Number),
    suspects: expect.any(Array),
    notSearched: [],
    sharingRoutes: [],
    unfinished: [],
    gaps: [],
    calls: expect.arrayContaining([{ name: buy, recorded: 1, searched: 1, leftOut: {} }]),
    outsideWrites: expect.arrayContaining(['product']),
    halfDone: [],
    notes: [],
    remarks: [],
    accepted: [],
    races: expect.arrayContaining([
      race([redeem, redeem], 'redemption: 1 row too many'),
      race(['POST /customers', 'POST /customers'], 'customer: 1 row too many'),
      race([buy, buy], 'stock is 4 instead of 3'),
      expect.objectContaining({ pair: [buy, buy], otherRoutes: ['POST /products/:sku/restock'] }),
    ]),
  })
  // The source lines must be found even though they are no longer on the stack when TypeORM sends a statement.
  const steps = JSON.parse(first.out).races.flatMap((one: HuntFinding) => one.steps)
  for (const call of ["tx.findOne('product'", "manager.findOneBy('customer', { email })"])
    expect(steps).toContainEqual(
      expect.objectContaining({
        location: { file: 'shop.mjs', line: expect.any(Number), source: expect.stringContaining(call) },
      }),
    )
  expect(readFileSync(folder.file('hunt.xml'), 'utf8')).toContain('tests="4" failures="3" errors="0"')
  expect(await rows('select stock, last_value from product, purchase_id_seq')).toEqual([
    { stock: 14, last_value: '1' },
  ])

  const second = await run(line)
  const runs = { firstPass: 0, deeper: 0, remedies: 0 }
  expect(JSON.parse(second.out), second.all).toEqual({ ...JSON.parse(first.out), runs, searchSeconds: 0 })
  expect(second.err).not.toContain('starting two copies')

  const repaired = await run(line, { SHOP: 'repaired' })
  expect(repaired.code, repaired.all).toBe(0)
  expect(repaired.err).toContain('4 routes searched without a finding')
})

it('finds a race in requests sent by hand after a login, and writes a race file that fails until the fix', async () => {
  const { clickThrough, run, rows, url, folder } = await project()
  const { ended } = await clickThrough(async (post) => {
    const { token } = (await (await post('/login')).json()) as { token: string }
    await post('/accounts/1/withdraw', { authorization: token })
  })
  const { out, all } = await ended
  expect(out, all).toContain('RACE  POST /accounts/:id/withdraw × POST /accounts/:id/withdraw')
  const before = await rows('select * from account, poll')
  expect(before).toMatchObject([{ balance: 90 }])
  const line = `race races --no-remedies --store ${url}`
  expect(await run(line)).toMatchObject({ code: 1, out: expect.stringContaining('90 instead of 80') })
  expect(await rows('select * from account, poll')).toEqual(before)
  const MIGRATION = 'alter table account add note text; update account set note = balance'
  expect(await run(line, { FIXED: '1', MIGRATION })).toMatchObject({ code: 0 })
  expect(await rows('select * from account')).toEqual([{ balance: 90 }])
  expect(readdirSync(folder.file('.holdfast')).sort()).toEqual(['.gitignore', 'hunt.json'])
})

it('replays a race even if its recorded token has expired', async () => {
  const { clickThrough, run, url, folder } = await project()
  const until = Date.now() + 3_600_000
  await (await clickThrough((post) => post('/expiring', { 'x-until': String(until) }))).ended
  const file = folder.file(`races/${readdirSync(folder.file('races'))[0]}`)
  writeFileSync(
    file,
    readFileSync(file, 'utf8').replace(/\b\d{13}\b/g, (ms) => String(Number(ms) - 86_400_000)),
  )
  expect(await run(`race races --no-remedies --store ${url}`)).toMatchObject({ code: 1 })
})

it('exits with 2 if a request cannot be replayed, because it calls another server or is rejected', async () => {
  const { clickThrough, run, url, folder } = await project()
  let charges = 0
  const provider = createServer((_, response) => response.end(String(++charges))).listen(0, '127.0.0.1')
  onTestFinished(() => void provider.close())
  await once(provider, 'listening')
  const env = { PROVIDER: `http://127.0.0.1:${(provider.address() as AddressInfo).port}` }
  const { ended } = await clickThrough(
    (post, pid) => Promise.all([post('/pay'), post('/once', { 'x-pid': pid })]),
    env,
  )
  const { code, out, all } = await ended
  expect(code, all).toBe(2)
  expect(out).toMatch(/without --allow\n {2}POST \/pay .*calls to 127\.0\.0\.1:\d+ do no harm/s)
  expect(out).toContain('POST /once returned status 403 when it was repeated')
  expect(out).not.toContain('no race')

  // A call to another server is blocked even if it did not occur during the recording.
  const request = { method: 'POST', url: '/pay', headers: {}, body: '', encoding: 'utf8' }
  const action = { name: 'pay', request, status: 200, writes: [] }
  const recorded = {
    command: ['node', 'bank.cjs'],
    root: '.',
    allow: [],
    entry: { script: 'bank.cjs', operations: [], server: 0 },
    actions: [action, action],
    atMs: 0,
    state: { tables: {}, sequences: {} },
  }
  writeFileSync(folder.file('pay.race.mjs'), `export const recordedByHunt = ${JSON.stringify(recorded)}`)
  expect(await run(`race pay.race.mjs --store ${url}`, env)).toMatchObject({
    code: 2,
    err: expect.stringContaining('was blocked'),
  })
  expect(charges).toBe(1)
})

it('leaves the rows unchanged and drops the cloned databases when a signal stops the search', async () => {
  const { clickThrough, rows } = await project()
  const { child, output, ended } = await clickThrough(
    async (post) => [await post('/pay'), await post('/pay'), await post('/pay')],
    {},
    '--schedules 1000',
  )
  await expect.poll(() => output.err).toContain('confirmed a race')
  child.kill('SIGTERM')
  await ended
  expect(await rows('select * from account')).toEqual([{ balance: 70 }])
  expect(await rows(clonesOf(child.pid))).toEqual([])
})

it.each(['forks', 'threads'])(
  'searches an operation in the Vitest %s pool, even if the test creates and drops its table',
  async (pool) => {
    const { run, rows, folder } = await project()
    cpSync(folder.file('jobs.mjs'), folder.file('jobs.test.mjs'))
    const { out, all } = await run(
      `hunt --no-remedies -- node node_modules/vitest/vitest.mjs run --pool ${pool}`,
    )
    expect(out, all).toMatch(
      /RACE {2}add interest × add interest\n.*overwrites.*\n.*balance is 105 instead of 110/,
    )
    const line =
      readFileSync(folder.file('jobs.mjs'), 'utf8')
        .split('\n')
        .findIndex((text) => text.includes('select balance')) + 1
    expect(out).toContain(`reads saving at jobs.test.mjs:${line}\n`)
    expect(await rows(`select to_regclass('saving') as name`)).toEqual([{ name: null }])
  },
)

it('exits with 2 and says why if no request was recorded or the database cannot be cloned', async () => {
  const { run, url, folder } = await project()
  expect(await run('hunt -- node -e 0')).toMatchObject({
    code: 2,
    out: expect.stringContaining('no request was recorded'),
  })
  const other = new pg.Client(url)
  await other.connect()
  expect(await run('hunt --junit hunt.xml -- node inject.cjs').finally(() => other.end())).toMatchObject({
    code: 2,
    err: expect.stringMatching(/cannot clone .*close its other sessions.*--store temporary/),
  })
  expect(readFileSync(folder.file('hunt.xml'), 'utf8')).toContain('errors="1"')
})

it('preserves the writes of other clients, and drops cloned databases left behind by kill -9', async () => {
  const { clickThrough, rows, run } = await project()
  const { child, ended } = await clickThrough((post) => post('/pay'), {}, '--schedules 1000')
  const sessions = `select from pg_stat_activity where datname in (${clonesOf(child.pid)})`
  await expect.poll(() => rows(clonesOf(child.pid)), { interval: 100 }).toHaveLength(2)
  await rows('update account set balance = 5')
  child.kill('SIGKILL')
  await ended
  await expect.poll(() => rows(sessions)).toEqual([])
  await run('hunt --no-remedies -- node inject.cjs')
  expect(await rows(clonesOf(child.pid))).toEqual([])
  expect(await rows('select * from account')).toEqual([{ balance: 5 }])
})

it("records Fastify's inject, and a nested call as part of the outer one", async () => {
  const { run } = await project()
  const { out, all } = await run('hunt --json --no-remedies -- node inject.cjs')
  expect(JSON.parse(out), all).toMatchObject({
    requests: 1,
    races: [
      { pair: ['POST /shows/:id', 'POST /shows/:id'], difference: expect.stringContaining('1 row too many') },
    ],
  })
})

it.each([
  ['SQLite', 'alone', `new (require('libsql'))(':memory:').exec('select 1')`],
  ['SQLite', 'with pg', `await pool.query('select 1'); new (require('libsql'))(':memory:').exec('select 1')`],
  ['the package mysql2', 'with pg', `await pool.query('select 1'); require('mysql2').connect()`],
])('exits with 2 and names the unsupported database if the application uses %s %s', async (name, _, code) => {
  const { run, folder } = await project()
  mkdirSync(folder.file('node_modules/mysql2'))
  writeFileSync(
    folder.file('node_modules/mysql2/index.js'),
    `exports.connect = () => require('net').connect(process.env.PGPORT, '127.0.0.1').destroy()`,
  )
  writeFileSync(
    folder.file('other.cjs'),
    `const pool = new (require('pg').Pool)({ allowExitOnIdle: true })
     import('holdfast-devtools').then(({ hunt }) => hunt.operation('buy', async () => { ${code} }))`,
  )
  expect(await run('hunt -- node other.cjs')).toMatchObject({
    code: 2,
    out: expect.stringContaining(`the application uses ${name}`),
  })
})

it('keeps the secrets of the environment out of a race file', async () => {
  const { clickThrough, run, url, folder } = await project()
  const ADMIN_KEY = 'the "first" key of the bank'
  await (
    await clickThrough((post) => post('/admin', { authorization: `Bearer ${ADMIN_KEY}` }), { ADMIN_KEY })
  ).ended
  expect(readFileSync(folder.file(`races/${readdirSync(folder.file('races'))[0]}`), 'utf8')).not.toContain(
    'key of the bank',
  )
  const line = `race races --no-remedies --store ${url}`
  expect((await run(line)).all).toContain('needs the variable ADMIN_KEY')
  expect(await run(line, { ADMIN_KEY: 'another key' })).toMatchObject({ code: 1 })
})

it.each([
  ['ada', 0],
  ['bob', 1],
])('races ada against %s on a route that locks per user, and exits with %i', async (other, expected) => {
  const { clickThrough } = await project()
  const { ended } = await clickThrough(async (post) => {
    await post('/me', { cookie: `user=${other}` })
    await post('/shared', { cookie: 'user=ada' })
  })
  const { code, all } = await ended
  expect(code, all).toBe(expected)
})

it('lets both the hunt and its race file call a server listed in --allow', async () => {
  const { clickThrough, run, url } = await project()
  let calls = ''
  const counter = createTcpServer((socket) =>
    socket.on('data', (chunk) => (calls += chunk)).on('error', () => {}),
  )
  onTestFinished(() => void counter.close())
  await once(counter.listen(0, '127.0.0.1'), 'listening')
  const env = { COUNTER: String((counter.address() as AddressInfo).port) }
  const { ended } = await clickThrough(
    (post) => post('/counted'),
    env,
    `--no-remedies --allow localhost:${env.COUNTER}`,
  )
  const { code, all } = await ended
  expect(code, all).toBe(1)
  expect(calls.length).toBeGreaterThan(2)
  expect(await run(`race races --no-remedies --store ${url}`, env)).toMatchObject({ code: 1 })
})
