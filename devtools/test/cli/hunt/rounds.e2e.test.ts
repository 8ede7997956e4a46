/**
 * Tests how a hunt divides its time among routes, and how often it restarts the tests.
 * @module-tag slow
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { application } from './project.ts'

const log = (file: string, text: string) =>
  `;(await import('node:fs')).appendFileSync('${file}', ${text} + '\\n');`
const linesOf = (file: string) => readFileSync(file, 'utf8').trim().split('\n')
const BANK = 'create table account as select 1 as id, 100 as balance'
const WITHDRAW = `const [{ balance }] = await q('select balance from account where id = 1')
  await q('update account set balance = $1 where id = 1', [balance - 30])`

it('searches suspected races first and permission checks last, but still finds an exceeded limit', async () => {
  const guarded = ['a', 'b', 'c', 'd'].map((name) => `POST /report-${name}`)
  const routes = {
    'POST /member': `await q("insert into member values ('ada', 'guest') on conflict do nothing")`,
    ...Object.fromEntries(
      guarded.map((route) => [
        route,
        `if ((await q("select role from member where name = 'ada'"))[0]?.role !== 'admin') return [403]`,
      ]),
    ),
    'POST /seat': `if ((await q('select count(*)::int from seat'))[0].count >= 2) return [403]
      await q('insert into seat values (1)')`,
    'POST /withdraw': WITHDRAW,
  }
  const { hunt, folder } = await application(
    `${BANK}; create table member (name text primary key, role text); create table seat (show int)`,
    {
      routes: Object.fromEntries(
        Object.entries(routes).map(([route, code]) => [route, log('routes.txt', `'${route}'`) + code]),
      ),
      client: `for (const route of ${JSON.stringify(guarded)}) {
          await q('truncate member, seat')
          await send('POST /member')
          await send(route)
        }
        for (const _ of [1, 2, 3]) await send('POST /seat')
        await send('POST /withdraw')
        ${log('routes.txt', "'recorded'")}`,
    },
  )
  const { out, all } = await hunt('--json --no-remedies')
  const { races, notSearched, suspects } = JSON.parse(out)
  expect({ races, notSearched }, all).toMatchObject({
    races: [{ rank: 'passed limit' }, { rank: 'lost update' }],
    notSearched: [],
  })
  const lines = linesOf(folder.file('routes.txt'))
  const searched = [...new Set(lines.slice(lines.indexOf('recorded') + 1))].filter(
    (route) => route !== 'POST /member',
  )
  expect(suspects.flatMap(({ routes }: { routes: string[] }) => routes)).toEqual([
    'POST /seat',
    'POST /withdraw',
  ])
  expect(searched).toEqual(['POST /seat', 'POST /withdraw', ...guarded])
})

/** Each route has a test file, whose second test stubs the session with the id of a new member. */
async function stubbedSuite(idColumn: string) {
  const names = ['apples', 'beans', 'corn', 'figs']
  const add = (name: string) => `const db = await pool.connect()
    try {
      await db.query('begin')
      const lock = ${name === 'figs' ? 'process.env.FIXED' : 'true'} ? ' for update' : ''
      const [member] = (await db.query('select ${name} from member where id = $1' + lock, [server.member])).rows
      if (member === undefined) return [401]
      await db.query('update member set ${name} = $2 where id = $1', [server.member, member.${name} + 1])
    } finally {
      await db.query('commit').finally(() => db.release())
    }`
  const user = await application(
    `create table member (${idColumn}, ${names.map((name) => `${name} int default 0`)}); create table page ()`,
    {
      routes: {
        'GET /page': `await q('select from page')`,
        ...Object.fromEntries(names.map((name) => [`POST /${name}`, add(name)])),
      },
      client: `await send('GET /page')
        await q('delete from member')
        server.member = (await q('insert into member default values returning id'))[0].id
        await send('POST /' + process.argv[1].match(/(\\w+)\\.test/)[1])`,
    },
  )
  const { folder, run, url } = user
  for (const name of names)
    writeFileSync(folder.file(`${name}.test.mjs`), readFileSync(folder.file('app.mjs')))
  writeFileSync(
    folder.file('test.sh'),
    'echo >> starts.txt\nfor file in *.test.mjs; do node "$file" || exit; done\n',
  )
  const { out, all } = await run(`hunt --json --no-remedies --store ${url} -- sh test.sh`)
  expect(JSON.parse(out), all).toMatchObject({
    races: [{ pair: ['POST /figs', 'POST /figs'] }],
    notSearched: [],
  })
  // The command runs once for the recording, and twice per restart (once for each copy of the application).
  return { ...user, starts: (readFileSync(folder.file('starts.txt'), 'utf8').length - 1) / 2 }
}

it('restarts tests that stub the login at most six times: once for each of four routes, and twice to detect the stubs', async () => {
  const { starts } = await stubbedSuite('id serial primary key')
  expect(starts).toBeLessThanOrEqual(4 + 2)
})

it('reuses one stubbed login for all routes if ids are random, and writes a race file that fails until the fix', async () => {
  const { starts, run, url } = await stubbedSuite('id uuid primary key default gen_random_uuid()')
  expect(starts).toBeLessThanOrEqual(3)
  const line = `race races --no-remedies --schedules 10 --store ${url}`
  expect(await run(line)).toMatchObject({ code: 1 })
  expect(await run(line, { FIXED: '1' })).toMatchObject({ code: 0 })
})

/** The import route has no race, but is slow to search, because it can be interrupted at each of its 20 tables. */
const TABLES = Array.from({ length: 20 }, (_, at) => `item${at}`)
const IMPORT = `await q('select pg_sleep(0.6)')
  for (const table of ${JSON.stringify(TABLES)}) await q('update ' + table + ' set n = n + 1')`
const ITEMS = TABLES.map((table) => `create table ${table} as select 0 as n`).join(';')

it('checks for crashes although one route cannot finish, and names that route', async () => {
  const { hunt } = await application(
    `${ITEMS}; create table person (name text primary key); create table password (name text)`,
    {
      routes: {
        'POST /import': `await q('select n from item0'); ${IMPORT}`,
        'POST /signup': `if ((await q("insert into person values ('ada') on conflict do nothing returning 1")).length === 0) return [409]
          await q("insert into password values ('ada')")`,
        'POST /login': `if ((await q("select from password where name = 'ada'")).length === 0) return [401]`,
      },
      client: `await q('truncate person, password')
        for (const route of Object.keys(routes)) await send(route)`,
    },
  )
  const { out, err, all } = await hunt('--json --no-remedies --seconds 20')
  expect(JSON.parse(out), all).toMatchObject({
    halfDone: [{ request: 'POST /signup' }],
    unfinished: [{ route: 'POST /import' }],
  })
  expect(err).toMatch(/POST \/import: \d+ conflicts?/)
  expect(err).toContain('1 route not finished in time')
})

it('interrupts a search whose first runs alone would exceed the timeout', async () => {
  const { hunt, folder } = await application(BANK, {
    routes: { 'POST /withdraw': `${log('requests.txt', "'.'")} await q('select pg_sleep(3)'); ${WITHDRAW}` },
    client: `await send('POST /withdraw')`,
  })
  const { code, out, all } = await hunt('--json --seconds 1')
  expect({ code, ...JSON.parse(out) }, all).toMatchObject({
    code: 2,
    notSearched: [{ text: 'not finished in time' }],
  })
  // The sum is: 1 recorded request, 2 to warm up the two copies of the application, and 4 for the search. Only two
  // runs, of two requests each, can start before the timeout and its 10 s grace period are over.
  expect(linesOf(folder.file('requests.txt')).length).toBeLessThanOrEqual(1 + 2 + 4)
})
