/**
 * Tests how `holdfast hunt` connects to an application. For Python applications, see test/system/python/hunt.test.ts.
 * @module-tag slow
 */
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { type AddressInfo, connect, createServer } from 'node:net'
import { text } from 'node:stream/consumers'
import { expect, it } from 'vitest'
import type { HuntFinding } from '../../../src/hunt/search/findings/finding.ts'
import { application } from './project.ts'
import { expectFourRaces, paymentStub, QUICK, shop } from './shops.ts'

it('finds the four races of a server with postgres.js, and replays one', async () => {
  const user = await shop()
  const races = await expectFourRaces(user, ['--serve', 'node postgresjs.mjs', '--', 'node', 'client.mjs'])
  expect(await user.run(`race ${races[0]?.file} --no-remedies --schedules 10`)).toMatchObject({ code: 1 })
})

it('shows the requests that it records, and survives malformed traffic', async () => {
  const { start, folder } = await shop()
  const { child, output, ended } = start([...QUICK, '--serve', 'echo $PGPORT > port; node postgresjs.mjs'])
  await expect.poll(() => output.err).toContain('recording at')
  const address = /recording at (\S+);/.exec(output.err)?.[1] ?? ''
  const send = (port: string) => text(connect(Number(port), '127.0.0.1').end('?'.repeat(20)))
  expect(await send(readFileSync(folder.file('port'), 'utf8'))).toContain('malformed PostgreSQL traffic')
  await send(new URL(address).port)
  await fetch(`${address}/view`, { method: 'POST' })
  await expect.poll(() => output.err).toMatch(/neither HTTP nor binary Thrift.*recorded POST \/view \(200\)/s)
  child.kill('SIGINT')
  const { code, all } = await ended
  expect(code, all).toBe(0)
})

it('requires --allow any for a server without a hunt adapter, and stops if the server bypasses the proxy', async () => {
  const { run, url } = await shop()
  const serve = ['--serve', `DATABASE_URL=${url} env -u HOLDFAST_HUNT node postgresjs.mjs`]
  const client = ['--', 'node', 'client.mjs']
  expect(await run(['hunt', ...serve, ...client])).toMatchObject({
    code: 2,
    err: expect.stringContaining('--allow any'),
  })
  expect(await run(['hunt', '--allow', 'any', ...serve, ...client])).toMatchObject({
    code: 2,
    err: expect.stringContaining('POST /withdraw bypassed the proxy'),
  })
})

it('reports no race for random values, and replays a call to a payment service only with --allow', async () => {
  const [{ run }, stub] = [await shop(), await paymentStub()]
  const env = { PAY_URL: `http://${stub.host}`, POLL_MS: '50' }
  const hunt = async (ONLY = '', ...options: string[]) => {
    const { out, err } = await run([...QUICK, ...options, '--', 'node', 'limits.mjs'], { ...env, ONLY })
    return {
      err,
      routes: JSON.parse(out)
        .races.map(({ pair }: HuntFinding) => pair[0])
        .sort(),
    }
  }
  expect(await hunt()).toEqual({
    routes: ['POST /racy_memory_session'],
    err: expect.stringContaining('3 routes searched without a finding'),
  })
  expect(stub.calls).toBe(1)
  expect((await hunt('racy_payment', '--allow', stub.host)).routes).toEqual(['POST /racy_payment'])
})

const ACCOUNT = 'create table account (balance int)'
const WITHDRAW = `const [{ balance }] = await q('select balance from account'); await q('update account set balance = $1', [balance - 30])`
const SEED = `await q('delete from account; insert into account values (100)')`
const FOUND = { code: 1, out: expect.stringContaining('balance is 70 instead of 40') }

it('finds a race if the tests load an .env file, override NODE_OPTIONS and `Date.now`, and use a fixed port', async () => {
  const probe = createServer().listen(0, '127.0.0.1')
  await once(probe, 'listening')
  const { port } = probe.address() as AddressInfo
  await once(probe.close(), 'close')
  const { run, folder, url } = await application(ACCOUNT, {
    routes: { 'POST /withdraw': WITHDRAW },
    client: `Date.now = Date.now ?? (() => 0); Date.now()
      await once(http.createServer().listen(${port}, '127.0.0.1'), 'listening')
      ${SEED}; await send('POST /withdraw')`,
  })
  const { hostname, port: pgPort, username, password, pathname } = new URL(url)
  writeFileSync(
    folder.file('.env.test'),
    `PGHOST=${hostname}\nPGPORT=${pgPort}\nPGUSER=${username}\nPGPASSWORD=${password}\nPGDATABASE=${pathname.slice(1)}`,
  )
  const script = 'NODE_OPTIONS=--no-warnings node --env-file=.env.test app.mjs'
  expect(await run(['hunt', '--no-remedies', '--', 'sh', '-c', script], { DATABASE_URL: '' })).toMatchObject(
    FOUND,
  )
})

it('finds a race even if the test runs in a transaction that it rolls back', async () => {
  const { hunt } = await application(ACCOUNT, {
    routes: { 'POST /withdraw': `await q('savepoint own'); ${WITHDRAW}; await q('release own')` },
    client: `await q('begin'); ${SEED}; await send('POST /withdraw'); await q('rollback')`,
  })
  expect(await hunt()).toMatchObject(FOUND)
})

it('searches a table that a request has created on the temporary server', async () => {
  const { run } = await application('', {
    routes: {
      'POST /install': `await q('create table if not exists account as select 100 as balance')`,
      'POST /withdraw': WITHDRAW,
    },
    client: `await send('POST /install'); await send('POST /withdraw')`,
  })
  expect(await run('hunt --no-remedies --store temporary -- node app.mjs')).toMatchObject(FOUND)
})
