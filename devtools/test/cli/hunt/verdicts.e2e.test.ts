/**
 * Tests which differences make `holdfast hunt` fail, and what it writes about them.
 * @module-tag slow
 */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { buildSync } from 'esbuild'
import { expect, it } from 'vitest'
import type { HuntFinding } from '../../../src/hunt/search/findings/finding.ts'
import { application } from './project.ts'

const lines = (findings: readonly HuntFinding[]) =>
  findings.map(({ pair, difference }) => `${pair[0]}: ${difference}`)

const redeem = (table: string, check: string) => `
  if ((await q('select id from ${table}')).length === 0) return [400, { error: 'unknown code' }]
  const taken = await q('delete from ${table} returning id')
  ${check}`

it('passes if schedules differ only in their response bodies and random tokens', async () => {
  const signUp = (table: string) => `
    const { createHmac } = await import('node:crypto')
    const [{ id }] = await q('insert into ${table} (active) values (false) returning id')
    await q('select * from ${table} where id = $1', [id])
    await q('update ${table} set active = true where id = $1', [id])
    const sign = (text, code) => ['e30', btoa(text), createHmac('sha256', 'key').update(text).digest(code)].join('.')
    return [201, { id, tokens: [sign(id, 'base64url'), sign(id + 1, 'base64url')], link: '/a?b=' + sign(id, 'base64') }]`
  const members = ['member_a', 'member_b', 'member_c']
  const { hunt } = await application(
    `create table code (id text primary key); create table task (id serial primary key, title text);
     ${members.map((name) => `create table ${name} (id uuid primary key default gen_random_uuid(), active bool);`).join('')}`,
    {
      routes: {
        ...Object.fromEntries(members.map((name) => [`POST /${name}`, signUp(name)])),
        'POST /redeem': redeem('code', `if (taken.length === 0) return [410, { error: 'already used' }]`),
        'POST /tasks': `await q("insert into task (title) values ('a')")`,
        'GET /tasks': `return [200, { page: await q('select title from task order by id'), total: (await q('select count(*)::int from task'))[0].count }]`,
      },
      client: `await q("delete from task; delete from code; insert into code values ('x')")
        for (const route of Object.keys(routes)) await send(route)`,
    },
  )
  const { code, out, all } = await hunt('--json --all-pairs')
  expect(code, all).toBe(0)
  expect(lines(JSON.parse(out).notes)).toEqual([
    expect.stringMatching(/ \/tasks: result of [AB]: body\.(total|page\.length) is \d instead of \d$/),
  ])
})

it('sorts races by harm, searches each branch of a route, and passes once they are accepted', async () => {
  const { hunt, run, url, folder } = await application(
    `create table code (id text primary key); create table tag (name text unique);
     create table member (id serial primary key, name text unique, email text unique, device text, badge text)`,
    {
      routes: {
        'POST /redeem': redeem('code', ''),
        'POST /tags': `
          if ((await q("select from tag where name = 'a'")).length > 0) return [409]
          await q("insert into tag (name) values ('a')")`,
        'POST /signup': `
          const exists = async (column) => (await q('select id from member where ' + column + ' = $1', [body[column]])).length > 0
          for (const column of ['device', 'badge'].filter((one) => one in body)) {
            if (await exists(column)) return [400]
            return [201, await q('insert into member (' + column + ') values ($1)', [body[column]])]
          }
          if (await exists('name')) return [400, { error: 'name taken' }]
          if (await exists('email')) return [400, { error: 'address taken' }]
          return q('insert into member (name, email) values ($1, $2)', [body.name, body.email]).then(() => [201], () => [400])`,
      },
      client: `await q("delete from member; delete from tag; delete from code; insert into code values ('x')")
        await send('POST /redeem')
        await send('POST /tags')
        for (const body of [{ name: 'ada', email: 'a@b' }, { device: 'phone' }, { badge: 'gold' }]) await send('POST /signup', body)`,
    },
  )
  const options = '--json --no-remedies'
  const first = await hunt(options)
  expect(first.code, first.all).toBe(1)
  const races: HuntFinding[] = JSON.parse(first.out).races
  expect(races.map(({ harm }) => harm)).toEqual(['rows', 'rows', 'status', 'status'])
  expect(lines(races).sort()).toEqual([
    'POST /redeem: B returned status 200 instead of 400',
    "POST /signup: member: 1 row too many (badge 'gold'), and 1 more difference",
    "POST /signup: member: 1 row too many (device 'phone'), and 1 more difference",
    expect.stringMatching(/^POST \/tags: [AB] returned status 500 instead of 409$/),
  ])
  expect(races.map(({ headline }) => headline).sort()).toEqual([
    'a request fails with a server error',
    ...Array(3).fill('both succeeded; one after the other, the second is rejected'),
  ])

  const accept = (reason: string) =>
    writeFileSync(
      folder.file('races/accepted.json'),
      JSON.stringify(Object.fromEntries(races.map(({ id }) => [id, reason]))),
    )
  accept(' ')
  expect((await hunt(options)).err).toContain('needs a reason')
  accept('we can live with it')
  const second = await hunt(options)
  expect(second.code, second.all).toBe(0)
  expect(JSON.parse(second.out).accepted).toHaveLength(4)
  expect(await run(`race ${races[2]?.file} --no-remedies --schedules 12 --store ${url}`)).toMatchObject({
    code: 0,
    out: expect.stringContaining('accepted: we can live with it'),
  })
})

it('resolves lines through a source map, and keeps secrets and unneeded data out of the race file', async () => {
  const { hunt, run, url, folder } = await application(
    `create table account (id text primary key, balance int, password text);
     create table integration (value text); create table diary (entry text)`,
    {
      routes: {
        'POST /withdraw': `
          if (!request.headers.cookie.includes('session=s3ssion') || body.key !== process.env.PAY_KEY) return [401]
          await (await import('./dist/accounts.mjs')).withdraw(q)`,
      },
      client: `process.loadEnvFile('settings')
        await q("truncate account, integration, diary; insert into account values ('ada', 100, 'hash-of-ada'); insert into diary values ('dear diary')")
        await q('insert into integration values ($1)', [process.env.PAY_KEY])
        await send('POST /withdraw', { key: process.env.PAY_KEY }, { cookie: 'other=st0len; session=s3ssion', 'x-trace': 'trace-id' })`,
    },
  )
  writeFileSync(folder.file('settings'), 'PAY_KEY=invented_0123456789')
  writeFileSync(
    folder.file('accounts.ts'),
    `type Query = (sql: string, values?: unknown[]) => Promise<{ balance: number }[]>

export async function withdraw(q: Query) {
  const [account] = await q('select balance from account') // <b>

  await q('update account set balance = $1', [account.balance - 30])
}`,
  )
  buildSync({
    entryPoints: [folder.file('accounts.ts')],
    outdir: folder.file('dist'),
    sourcemap: true,
    outExtension: { '.js': '.mjs' },
  })
  mkdirSync(folder.file('.git'))
  const { out, all } = await hunt('--no-remedies --html hunt.html --sarif hunt.sarif')
  expect(out, all).toContain(
    `A  reads account at accounts.ts:4\n       | const [account] = await q('select balance`,
  )
  expect(out).toContain('A  writes account at accounts.ts:6')
  const read = (file: string) => readFileSync(folder.file(file), 'utf8')
  expect(read('hunt.html')).toMatch(/accounts\.ts:4<.*&lt;b&gt;/)
  expect(JSON.parse(read('hunt.sarif')).runs[0].results).toMatchObject([
    {
      ruleId: 'race/lost-update',
      level: 'error',
      locations: [
        { physicalLocation: { artifactLocation: { uri: 'accounts.ts' }, region: { startLine: 6 } } },
      ],
    },
  ])
  const file = read(`races/${readdirSync(folder.file('races'))[0]}`)
  expect(file).not.toMatch(/invented|integration|diary|st0len|trace-id|hash-of-ada/)
  expect(file).toContain('{{env.PAY_KEY}}')
  expect(await run(`race races --no-remedies --store ${url}`)).toMatchObject({
    code: 1,
    out: expect.stringContaining('accounts.ts:4'),
  })
})

it('counts a race once in every format if several routes share its function', async () => {
  const { hunt, folder } = await application(
    'create table settings (id serial primary key); create table page ()',
    {
      routes: {
        'POST /a': 'await ensureSettings()',
        'POST /b': `await q('select from page'); await ensureSettings()`,
      },
      client: `async function ensureSettings() {
        const found = await q('select id from settings')
        if (found.length === 0) await q('insert into settings default values')
      }
      for (const route of ['POST /a', 'POST /b']) {
        await q('delete from settings')
        await send(route)
      }`,
    },
  )
  const { code, out } = await hunt('--no-remedies --html h.html --sarif h.sarif --junit h.xml')
  expect(code).toBe(1)
  expect(out.match(/^RACE /gm)).toHaveLength(1)
  expect(out).toMatch(/^RACE {2}POST \/a .*the same cause affects 1 more route:\n {4}POST \/b\n/ms)
  expect(out).toContain('1 race confirmed')
  expect(readdirSync(folder.file('races'))).toEqual([expect.stringMatching(/^ensuresettings-/)])
  for (const [file, mark] of [
    ['h.html', /<details/g],
    ['h.sarif', /holdfastFinding/g],
    ['h.xml', /<failure/g],
  ] as const)
    expect(readFileSync(folder.file(file), 'utf8').match(mark), file).toHaveLength(1)
})

it("reports status 500 for a duplicate, even if the error shows the winner's generated id", async () => {
  const { hunt } = await application('create table member (id serial primary key, email text unique)', {
    routes: {
      'POST /signup': `if ((await q('select id from member')).length > 0) return [409]
        return q("insert into member (email) values ('ada')").then(
          () => [201],
          async () => [500, { members: await q('select id from member') }])`,
    },
    client: `await q('delete from member'); await send('POST /signup')`,
  })
  expect(await hunt()).toMatchObject({ code: 1, out: expect.stringContaining('status 500 instead of 409') })
})

it('treats an uncaught error as status 500, unless the request still gets a response', async () => {
  const { hunt } = await application('create table tag (name text unique); create table poll (votes int)', {
    routes: {
      // As in Express 4, nobody catches the error of the handler.
      'POST /tags': `
        if ((await q("select from tag where name = 'a'")).length > 0) return [409]
        await new Promise((resolve) => void q("insert into tag (name) values ('a')").then(resolve))`,
      'POST /vote': `
        void Promise.reject(new Error('the mail server is down'))
        await q('select votes from poll')
        await q('update poll set votes = votes + 1')`,
    },
    client: `process.on('unhandledRejection', () => {})
      await q('delete from tag; delete from poll; insert into poll values (0)')
      for (const route of Object.keys(routes)) await send(route)`,
  })
  const { out, all } = await hunt('--json --no-remedies')
  expect(lines(JSON.parse(out).races), all).toEqual([
    expect.stringMatching(/^POST \/tags: [AB] returned status 500 instead of 409$/),
  ])
  expect(JSON.parse(out).notSearched).toEqual([])
})
