/**
 * Tests the order of the report's entries, which of them fail the build, and their remedies.
 * @module-tag slow
 */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import type { HuntFinding } from '../../../src/hunt/search/findings/finding.ts'
import { application, BANK } from './project.ts'

async function hunted(
  schema: string,
  routes: Record<string, string>,
  client: string,
  options = '--no-remedies',
) {
  const user = await application(schema, { routes, client })
  const { out, ...result } = await user.hunt(`--json ${options}`)
  return { ...user, ...result, ...(JSON.parse(out) as Record<'races' | 'notes', HuntFinding[]>) }
}

const MEMBER = `create table member (id int primary key, name text, credit int, updated timestamptz);
  create table history (id serial primary key, name text, amount int); create table voucher (code text, is_used bool)`
const RESET = `await q("truncate member, history, voucher; insert into member values (1, 'old', 0); insert into voucher values ('a', false)")`
const edit = (record: string) => `const [{ name }] = await q('select name from member where id = 1')
  if (name === body.name) return
  await q("with edit as (update member set name = $1 where id = 1) insert into history (name, amount) values (${record})", [body.name])`

it('lists a double spend first, and shows its rank and request body in the HTML report', async () => {
  const { races, folder, all } = await hunted(
    MEMBER,
    {
      'PUT /member': edit('$1, 50'),
      'POST /redeem': `if ((await q('select is_used from voucher where code = $1', [body.code]))[0].is_used) return [409]
        await q('with used as (update voucher set is_used = true) update member set credit = credit + 50')`,
    },
    `${RESET}; await send('PUT /member', { name: 'new' }); await send('POST /redeem', { code: 'a', password: 'hunter2' })`,
    '--no-remedies --html hunt.html',
  )
  expect(races, all).toMatchObject([
    { pair: ['POST /redeem', 'POST /redeem'], rank: 'passed limit' },
    { pair: ['PUT /member', 'PUT /member'], rank: 'wrong rows', anomaly: 'check-then-update' },
  ])
  const html = readFileSync(folder.file('hunt.html'), 'utf8')
  expect(html).toMatch(/1\. passed limit.*code.*2\. wrong rows/s)
  expect(html).not.toContain('hunter2')
})

it.each([
  ['a second record of one edit', edit('$1, null'), 'repeated record'],
  [
    'a stale timestamp',
    `const [{ updated }] = await q('select updated::text from member where id = 1')
    await q('update member set updated = $1 where id = 1', [updated === null ? new Date(Date.now() + 5_000) : new Date()])`,
    'differing timestamp',
  ],
  [
    'a server error beside a delete',
    `if ((await q('select from member where id = 1')).length === 0) return [404]
    if ((await q('delete from member where id = 1 returning 1')).length === 0) return [500]`,
    'error beside a delete',
  ],
])('reports a note instead of a race for %s', async (_, code, rank) => {
  const result = await hunted(
    MEMBER,
    { 'PUT /member': code },
    `${RESET}; await send('PUT /member', { name: 'new' })`,
  )
  expect(result, result.all).toMatchObject({ code: 0, notes: [{ rank }] })
  expect(JSON.stringify(result.notes)).not.toMatch(/overwrites|lost update/)
})

it.each([
  ['a copy of each version', 'change_id int', 'null', 0],
  ['a ledger', 'amount int', '50', 1],
])(
  'fails on a duplicate history row only if the row records an amount: %s',
  async (_, column, value, expected) => {
    const { code, all } = await hunted(
      `create table wallet (id int primary key, balance int); create table wallet_history (id int, balance int, ${column})`,
      {
        'POST /close': `if ((await q('select from wallet where id = 1 and balance > 0')).length === 0) return
        await q('with closed as (update wallet set balance = 0 where id = 1) insert into wallet_history values (1, 0, ${value})')`,
      },
      `await q('truncate wallet, wallet_history; insert into wallet values (1, 50)'); await send('POST /close')`,
    )
    expect(code, all).toBe(expected)
  },
)

it('reports only a note if the same rename succeeds twice', async () => {
  const result = await hunted(
    MEMBER,
    {
      'PUT /members/old': `const [member] = await q('select * from member where name = $1', [request.url.split('/')[2]])
        if (member === undefined) return [404]
        await q('update member set name = $2 where id = $1', [member.id, body.name])`,
    },
    `${RESET}; await send('PUT /members/old', { name: 'new' })`,
  )
  expect(result, result.all).toMatchObject({ code: 0, notes: [{ rank: 'repeated rename' }] })
})

it('fails if an extension of a subscription is lost, although only a timestamp differs', async () => {
  const { races, all } = await hunted(
    MEMBER,
    {
      'POST /extend': `const [{ updated }] = await q('select updated from member where id = 1')
        await q('update member set updated = $1 where id = 1', [new Date(+(updated ?? Date.now()) + 30 * 86_400_000)])`,
    },
    `${RESET}; await send('POST /extend')`,
  )
  expect(races, all).toMatchObject([{ rank: 'lost update' }])
})

it('reports only the worst of several findings that have the same route and the same fix', async () => {
  const { races, folder, hunt, all } = await hunted(
    BANK,
    {
      'POST /withdraw': `const [{ balance }] = await q('select balance from account')
        if (balance < body.amount) return [402]
        await q('update account set balance = $1', [balance - body.amount])`,
    },
    `await q('update account set balance = 100')
    for (const amount of [10, 90]) await send('POST /withdraw', { amount })`,
  )
  expect(races, all).toMatchObject([{ rank: 'passed limit' }])
  const id = races[0]?.id as string
  expect(readdirSync(folder.file('races'))).toEqual([`${id}.race.mjs`])
  writeFileSync(folder.file('races/accepted.json'), JSON.stringify({ [id]: 'a toy' }))
  for (const options of ['--no-remedies', '--no-remedies --fresh'])
    expect(await hunt(options)).toMatchObject({ code: 0 })
  expect(readdirSync(folder.file('races'))).toHaveLength(2)
})

it('confirms a race that leaves an extra row, even though the id of that row differs in each replay', async () => {
  const { races, all } = await hunted(
    'create table token (id uuid primary key, code text)',
    {
      'POST /refresh': `if ((await q('select from token where code = $1', [body.code])).length === 0) return [401, await q('delete from token')]
        await q('delete from token where code = $1', [body.code])
        await q("insert into token values ($1, 'next')", [crypto.randomUUID()])`,
    },
    `await q("delete from token; insert into token values (gen_random_uuid(), 'first')")
    await send('POST /refresh', { code: 'first' })`,
  )
  expect(races, all).toMatchObject([{ rank: 'passed limit' }])
})

it('confirms a race that appends a random suffix to a name, even though the suffix differs in each replay', async () => {
  const { races, all } = await hunted(
    MEMBER,
    {
      'PUT /member': `const [{ name }] = await q('select name from member where id = 1')
        if (name !== 'old') return
        const isTaken = (await q("select from member where name = 'new'")).length > 0
        await q('update member set name = $1 where id = 1', [isTaken ? 'new-' + crypto.randomUUID().slice(0, 8) : 'new'])`,
    },
    `${RESET}; await send('PUT /member')`,
  )
  expect(races, all).toMatchObject([{ difference: expect.stringContaining("instead of 'new'") }])
})

it('names the row to lock, and says how to handle the violation of a unique constraint', async () => {
  const { races, all } = await hunted(
    'create table member (id serial primary key, email text); create table ban (member_id int unique)',
    {
      'POST /ban': `if ((await q('select * from member where id = 1')).length === 0) return [404]
        if ((await q('select from ban where member_id = 1')).length > 0) return [409]
        await q('insert into ban values (1)')`,
      'POST /signup': `if ((await q('select from member where email = $1', [body.email])).length > 0) return [409]
        await q('insert into member (email) values ($1)', [body.email])`,
    },
    `await q('truncate member, ban restart identity')
    await send('POST /signup', { email: 'a@b' }); await send('POST /ban')`,
    '--fresh',
  )
  expect(
    races.map(({ remedy }) => remedy),
    all,
  ).toEqual([
    expect.stringMatching(/UNIQUE \(email\) on member.*catch its violation/),
    expect.stringMatching(/^a row lock on member at app\.mjs:\d+ \(/),
  ])
})

it('still tries a remedy for the first finding if the search runs out of time', async () => {
  const withdraw = `const [{ balance }] = await q('select balance from account')
    await q('update account set balance = $1', [balance - 30])`
  const slow = `await q('select pg_sleep(0.5)'); await q('select count from poll'); await q('update poll set count = 1')`
  const { races, err, all } = await hunted(
    BANK,
    {
      'POST /withdraw': withdraw,
      ...Object.fromEntries([1, 2, 3, 4].map((at) => [`POST /slow${at}`, slow])),
    },
    'for (const route of Object.keys(routes)) await send(route)',
    '--seconds 5',
  )
  expect(err).toContain('The time ran out')
  expect(races[0]?.remedy, all).toMatch(/^a row lock on account(?!.*not tried)/)
})
