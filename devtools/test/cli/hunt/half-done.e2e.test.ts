/**
 * Tests which requests `holdfast hunt` reports as half done after a crash.
 * @module-tag slow
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import type { HuntFinding } from '../../../src/hunt/search/findings/finding.ts'
import { project } from './project.ts'
import { QUICK } from './shops.ts'

type HalfDone = HuntFinding & { readonly request: string }

const SHOPS = 'devtools/test/cli/hunt/shops'
const summaryOf = (all: readonly HalfDone[]) =>
  Object.fromEntries(all.map(({ request, changes, remedy }) => [request, [...changes, remedy].join('\n')]))

it('finds the three half-done requests of the shop, and writes a regression test that fails until the fix', async () => {
  const { run, folder } = await project(SHOPS)
  const reports = ['--html', 'hunt.html', '--sarif', 'hunt.sarif', '--junit', 'hunt.xml']
  const hunt = (env = {}) => run([...QUICK, '--fresh', ...reports, '--', 'node', 'half-done.mjs'], env)
  const read = (file: string) => readFileSync(folder.file(file), 'utf8')
  const { code, out, all } = await hunt()
  expect(code, all).toBe(1)
  const { halfDone, races, remarks } = JSON.parse(out)
  expect(summaryOf(halfDone), all).toEqual({
    'POST /signup': `a crash leaves: insert into users
the retry returns 409; still missing: insert into passwords
afterwards POST /login returns 409 instead of 200
one transaction around these writes`,
    'POST /webhook': expect.stringMatching(/returns 200; still missing: update of users.*store the key/s),
    'POST /orders': expect.stringMatching(/POST \/ship returns 409.*write to stock escapes the transaction/s),
  })
  expect(races).toEqual([])
  expect(remarks).toEqual([
    { text: expect.stringContaining('rows out'), pairs: ['POST /archive × a crash', 'POST /like × a crash'] },
  ])
  expect(read('hunt.xml')).toContain('failures="3" errors="0"')
  expect(read('hunt.html')).toContain('3 half-done requests confirmed')
  expect(read('hunt.sarif').match(/"ruleId": "crash\/half-done"/g)).toHaveLength(3)

  const { file, id } = halfDone.find(({ request }: HalfDone) => request === 'POST /orders')
  expect(read(file)).not.toMatch(/cookie|passwords/)
  expect(await run(`race ${file}`)).toMatchObject({
    code: 1,
    out: expect.stringMatching(
      /HALF DONE {2}POST \/orders\n.*kept {2}writes stock at half-done\.mjs:\d+\n.*lost {2}writes orders at half-done/s,
    ),
  })
  expect(await run(`race ${file}`, { FIXED: '1' })).toMatchObject({ code: 0 })
  expect(await hunt({ FIXED: '1' })).toMatchObject({ code: 0, out: expect.stringContaining('rows out') })
  writeFileSync(folder.file('races/accepted.json'), JSON.stringify({ [id]: 'a job releases the stock' }))
  expect(await run(`race ${file}`)).toMatchObject({ code: 0 })
})

it('reports a write that a crash loses for good, but not a leftover token or rows that a poller repairs', async () => {
  const { run, rows, folder } = await project(SHOPS)
  const routes = ['stored', 'late', 'repaired', 'token']
  await rows(`create table expiring as select now() + '1 hour' as until;
    ${routes.map((name) => `create table ${name}_key (id text primary key); create table ${name} (id serial, at timestamptz default now());`).join('')}`)
  writeFileSync(
    folder.file('server.mjs'),
    `import http from 'node:http'
     import pg from 'pg'
     const pool = new pg.Pool({ max: 3 }) // The poller can exhaust it.
     const did = async (sql) => (await pool.query(sql)).rowCount > 0
     setInterval(() => did('insert into repaired select from repaired_key where not exists (select from repaired)'), 200)
     http.createServer(async ({ url }, response) => {
       const name = url.slice(1)
       const key = () => did(\`insert into \${name}_key values ('request-1') on conflict do nothing\`)
       const effect = () => did(\`insert into \${name} (at) select now() where not exists (select from \${name})\`)
       if (name === 'token') (await effect()) && (await did('delete from expiring'))
       else if (await key()) name === 'late' ? setTimeout(effect, 5) : await effect()
       response.end()
     }).listen(process.env.PORT, '127.0.0.1')`,
  )
  const client = `for (const name of ${JSON.stringify(routes)})
    await fetch(process.env.APP_URL + '/' + name, { method: 'POST', headers: { [name === 'stored' ? 'x-request-id' : 'idempotency-key']: 'request-1' } })`
  writeFileSync(folder.file('calls.mjs'), client)
  const { out, all } = await run([...QUICK, '--serve', 'node server.mjs', '--', 'node', 'calls.mjs'])
  expect(summaryOf(JSON.parse(out).halfDone), all).toEqual({
    'POST /stored': expect.stringContaining('still missing: insert into stored\n'),
    'POST /late': expect.stringContaining('the client already has its response'),
  })
})
