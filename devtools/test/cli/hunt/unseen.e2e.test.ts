/**
 * Tests that `holdfast hunt` passes correct code, but never passes code that it could not check.
 * @module-tag slow
 */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { expect, it, onTestFinished } from 'vitest'
import { application, BANK, unwrapped } from './project.ts'

const QUICK = '--no-remedies'
const WITHDRAW = `const [{ balance }] = await q('select balance from account')
  await q('update account set balance = $1', [balance - 30])`

it('finds no race in optimistic locking that responds with 422, and only notes a delete that succeeds twice', async () => {
  const { hunt } = await application(
    'create table ticket as select 1 as version; create table tag (id int); create table pin (id int)',
    {
      routes: {
        'PUT /ticket': `const [{ version }] = await q('select version from ticket')
        if ((await q('update ticket set version = $1 + 1 where version = $1 returning 1', [version])).length === 0) return [422]`,
        'POST /remove-pin': `if ((await q('select id from pin')).length === 0) return [404]
        await q('delete from pin')`,
        'DELETE /tag': `if ((await q('select id from tag')).length === 0) return [404]
        await q('delete from tag')`,
      },
      client: `await q('insert into tag values (1); insert into pin values (1)')
        for (const route of Object.keys(routes)) await send(route)`,
    },
  )
  const { code, out, all } = await hunt(QUICK)
  expect(code, all).toBe(0)
  expect(out).toContain('NOTE  DELETE /tag')
  expect(out).toContain('NOTE  POST /remove-pin')
})

it.each([
  [true, 0],
  [false, 1],
])(
  'passes only if an external lock service really is exclusive (exclusive: %s, exit code: %i)',
  async (excludes, expected) => {
    let isHeld = false
    const locks = createServer(({ url }, response) => {
      const isGranted = url === '/release' || !isHeld
      if (isGranted) isHeld = excludes && url === '/take'
      response.writeHead(isGranted ? 200 : 423).end()
    }).listen(0, '127.0.0.1')
    onTestFinished(() => void locks.close())
    await once(locks, 'listening')
    const host = `127.0.0.1:${(locks.address() as AddressInfo).port}`
    const { hunt } = await application(BANK, {
      routes: {
        'POST /withdraw': `while (!(await fetch('http://${host}/take')).ok) await new Promise((go) => setTimeout(go, 20))
        ${WITHDRAW}
        await fetch('http://${host}/release')`,
      },
      client: `await send('POST /withdraw')`,
    })
    const { code, all } = await hunt(`${QUICK} --allow ${host}`)
    expect(code, all).toBe(expected)
  },
)

it('finds a race in a request that the tests saw rejected, and in one of 13 actions that share a path', async () => {
  const { hunt } = await application(
    `${BANK}; create table member as select generate_series(1, 2) as id, true as admin`,
    {
      routes: {
        'POST /demote': `if ((await q('select id from member where admin and id <> $1', [body.id])).length === 0) return [409]
          await q('update member set admin = false where id = $1', [body.id])`,
        'POST /rpc': `if (body.action < 12) return [200, await q('select count as c' + body.action + ' from poll')]
          ${WITHDRAW}`,
      },
      client: `for (let action = 0; action <= 12; action += 1) await send('POST /rpc', { action })
        for (const id of [1, 2]) await send('POST /demote', { id })`,
    },
  )
  const { out, err, all } = await hunt('--json --no-remedies')
  expect(err, all).toMatch(/a race of POST \/demote.*a race of POST \/rpc/s)
  expect(JSON.parse(out).calls).toContainEqual({
    name: 'POST /rpc',
    recorded: 13,
    searched: 1,
    leftOut: { 'no conflict suspected': 12 },
  })
})

it('reports writes outside any recorded call, and does not pass if nothing was searched', async () => {
  const { hunt } = await application(BANK, {
    routes: { 'GET /balance': `await q('select balance from account')` },
    client: `${WITHDRAW}; await send('GET /balance')`,
  })
  expect(await hunt()).toMatchObject({
    code: 2,
    out: expect.stringContaining('such as a fixture or a job, wrote to account'),
  })
})

it('labels and replays a request whose path differs in each run', async () => {
  const { hunt } = await application(`${BANK}; create table card (code text)`, {
    routes: {
      '*': `await q('select from card where code = $1', [request.url.split('/')[2]])
        ${WITHDRAW}`,
    },
    client: `await send('POST /cards/c' + process.pid + '/pay')`,
  })
  const { out, all } = await hunt(QUICK)
  expect(out, all).toContain('RACE  POST /cards/*/pay')
})

it.each<{ what: string; routes: Record<string, string>; code: number; text: string }>([
  {
    what: 'a double payout whose name sounds like a delete',
    routes: {
      'POST /remove-funds': `if ((await q('select from account where balance > 0')).length === 0) return [402]
        await q('update account set balance = 0')`,
    },
    code: 1,
    text: 'status 200 instead of 402',
  },
  {
    what: 'a second ledger row, although it looks like a second row of a history',
    routes: {
      'PUT /closed': `if ((await q('select from account where balance > 0')).length === 0) return
        await q('update account set balance = 0; insert into poll values (100)')`,
    },
    code: 1,
    text: 'poll: 1 row too many',
  },
  {
    what: 'a request that omits its suspected write when it is repeated',
    routes: {
      'POST /withdraw': `await q('begin'); await q('insert into poll values (1)')
        if (!server.hasPaid) { ${WITHDRAW} }
        server.hasPaid = await q('commit')`,
    },
    code: 2,
    text: 'POST /withdraw did not write account when it was repeated',
  },
  {
    what: 'a request that is declined on its own rows',
    routes: {
      'POST /deposit': `if (server.hasDeposited) return [403]
        server.hasDeposited = true
        ${WITHDRAW}`,
    },
    code: 2,
    text: 'POST /deposit returned status 403 when it was repeated',
  },
  {
    what: 'writes that were only checked for crashes',
    routes: { 'POST /vote': `for (const count of [1, 2]) await q('insert into poll values ($1)', [count])` },
    code: 2,
    text: 'nothing to search',
  },
])('exits with a non-zero code for $what', async ({ routes, code, text }) => {
  const { hunt } = await application(BANK, {
    routes,
    client: `for (const route of Object.keys(routes)) {
      await q('update account set balance = 100')
      await send(route)
    }`,
  })
  const result = await hunt(QUICK)
  expect(result.code, result.all).toBe(code)
  expect(unwrapped(result.out)).toContain(text)
})
