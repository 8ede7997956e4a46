/** Writes two applications with test suites as large teams have them. Each route has its own lines. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

export interface Suite {
  /** Writes the application and its tests. Returns the command that runs the tests. */
  write(folder: string): string[]
  /** The routes that have a race. */
  readonly racy: readonly string[]
  /** The route that a crash leaves half done. */
  readonly halfDone: string
}

/** The routes of one table, and a test file for them. */
interface Resource {
  readonly table: string
  readonly kinds: readonly (keyof typeof HANDLERS)[]
}

/** Each is the code of a route that has loaded `row` from its table. */
const HANDLERS = {
  show: () => 'return row',
  rename: (table: string) => `await q('update ${table} set title = $2 where id = $1', row.id, body.title)`,
  like: (table: string) => `await q('update ${table} set likes = likes + 1 where id = $1', row.id)`,
  pay: (table: string) => `await transaction(async (q) => {
    const [{ credit }] = await q('select credit from ${table} where id = $1 for update', row.id)
    await q('update ${table} set credit = $2 where id = $1', row.id, credit - 10)
  })`,
  spend: (table: string) => `await q('update ${table} set stock = $2 where id = $1', row.id, row.stock - 1)`,
  book: (
    table: string,
  ) => `const [{ count }] = await q('select count(*)::int from booking where item = $1', '${table}' + row.id)
  if (count >= 2) return 403
  await q('insert into booking values ($1)', '${table}' + row.id)`,
}

/** The import locks nothing, but only its count of runs can lose an update. Each section is a branch of its own. */
const SECTIONS = 8
const PARTS = 12
const IMPORT = `const [{ runs }] = await q('select runs from import_log where id = 1')
  await q('update import_log set runs = $1 where id = 1', runs + 1)
  await transaction(async (q) => {
    for (let part = 0; part < ${PARTS}; part += 1) {
      await q('select title from part' + part + ' where id = 1')
      await new Promise((resolve) => setTimeout(resolve, 30))
      await q('update part' + part + ' set count' + body.section + ' = count' + body.section + ' + 1, title = $1 where id = 1', 'imported')
    }
  })`

const SIGN_UP = `if ((await q('insert into invitee values ($1) on conflict do nothing returning name', body.name)).length === 0) return 409
  await q('insert into invitation values ($1)', body.name)`
const ACCEPT = `if ((await q('select from invitation where name = $1', body.name)).length === 0) return 404`

/** 75 routes and 600 tests. All routes but one check a role, and one slow route has more than a thousand conflicts. */
export function rolesSuite(scale: number): Suite {
  const resources = resourcesOf(Math.max(3, Math.round(14 * scale)), 71)
  return suiteOf(resources, { isStubbed: false, tests: Math.round(600 * scale), startMs: 0 })
}

/** 41 routes and 184 tests, which sign in through a stub. Each test file needs 10 s to start. */
export function stubbedSuite(scale: number): Suite {
  const resources = resourcesOf(Math.max(3, Math.round(8 * scale)), 38)
  return suiteOf(resources, { isStubbed: true, tests: Math.round(184 * scale), startMs: 10_000 * scale })
}

/** The last three tables each have a race, so that the order of the tests does not help. */
function resourcesOf(tables: number, routes: number): Resource[] {
  const safe = ['show', 'rename', 'like', 'pay'] as const
  const total = Math.min(routes, 5 * tables + 1)
  return Array.from({ length: tables }, (_, at) => {
    const racy = ({ 1: 'spend', 2: 'book', 3: 'spend' } as const)[tables - at]
    const count = Math.floor((total + at) / tables) - Number(racy !== undefined)
    const kinds = Array.from({ length: count }, (_, kind) => safe[kind % safe.length] as Resource['kinds'][0])
    return { table: `item${String.fromCharCode(97 + at)}`, kinds: racy ? [...kinds, racy] : kinds }
  })
}

interface Shape {
  readonly isStubbed: boolean
  readonly tests: number
  readonly startMs: number
}

function suiteOf(resources: readonly Resource[], shape: Shape): Suite {
  const routes = resources.flatMap(({ table, kinds }) =>
    kinds.map((kind, at) => ({ table, kind, path: `/${table}/${kind}${String.fromCharCode(97 + at)}` })),
  )
  const racy = routes.flatMap(({ kind, path }) =>
    kind === 'spend' || kind === 'book' ? `POST ${path}/:id` : [],
  )
  const handlers = routes.map(({ table, kind, path }) =>
    routeText(
      `${path}/:id`,
      `const [row] = await q('select * from ${table} where id = $1', params.id)\n  ${HANDLERS[kind](table)}`,
    ),
  )
  const special = [routeText('/invite', SIGN_UP), routeText('/accept', ACCEPT)]
  const imports = shape.isStubbed ? [] : Array.from({ length: SECTIONS }, (_, section) => section)
  if (imports.length > 0) special.unshift(routeText('/import', IMPORT))
  const common = [
    ...imports.map((section) => testText(`await post(admin, '/import', { section: ${section} }, 200)`)),
    testText(
      `await post(admin, '/invite', { name: 'ada' }, 200)\n  await post(admin, '/accept', { name: 'ada' }, 200)`,
    ),
  ]
  // Each route has a test of its role check. The other tests send valid requests.
  const tests = Array.from({ length: Math.max(2 * routes.length, shape.tests - common.length) }, (_, at) => {
    const { table, kind, path } = routes[at % routes.length] as (typeof routes)[number]
    const isRefused = Math.floor(at / routes.length) === 1
    const statuses = isRefused ? [403] : kind === 'book' ? [200, 200, 403] : [200]
    const calls = statuses.map(
      (status) =>
        `await post(${isRefused ? 'guest' : 'admin'}, '${path}/' + id, { title: 'new' }, ${status})`,
    )
    const setUp = [
      `const [{ id }] = await q('insert into ${table} default values returning id')`,
      ...(isRefused ? ['const guest = await join(admin)'] : []),
    ]
    return { table, text: testText([...setUp, ...calls].join('\n  ')) }
  })
  const files = {
    'app.mjs': applicationText([...special, ...handlers], shape),
    'support.mjs': supportText(resources, shape),
    'test/a-common.test.mjs': fileText(common),
    ...Object.fromEntries(
      resources.map(({ table }) => [
        `test/${table}.test.mjs`,
        fileText(tests.flatMap((one) => (one.table === table ? one.text : []))),
      ]),
    ),
  }
  return {
    racy: imports.length > 0 ? [...racy, 'POST /import'] : racy,
    halfDone: 'POST /invite',
    write(folder) {
      mkdirSync(join(folder, 'test'))
      for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text)
      return [process.execPath, 'node_modules/vitest/vitest.mjs', 'run', '--no-file-parallelism']
    },
  }
}

function routeText(path: string, code: string): string {
  return `app.post('${path}', forAdmins, answer(async ({ params, body }) => {\n  ${code}\n}))`
}

function testText(code: string): string {
  return `test('works', async () => {\n  const admin = await newAdmin()\n  ${code}\n})`
}

function fileText(tests: readonly string[]): string {
  return `import { test } from 'vitest'
import { q } from '../app.mjs'
import { join, newAdmin, post } from '../support.mjs'
${tests.join('\n')}`
}

function applicationText(routes: readonly string[], { isStubbed }: Shape): string {
  return `import express from 'express'
import pg from 'pg'
export const pool = new pg.Pool()
const queryOf = (db) => async (sql, ...values) => (await db.query(sql, values)).rows
export const q = queryOf(pool)
async function transaction(work) {
  const db = await pool.connect()
  await db.query('begin')
  await work(queryOf(db)).finally(() => db.query('commit').finally(() => db.release()))
}
export const session = { memberOf: (request) => ${isStubbed ? 'undefined' : 'request.headers.authorization'} }
async function forAdmins(request, response, next) {
  const id = session.memberOf(request)
  if (id === undefined) return response.sendStatus(401)
  const [member] = await q('select role from member where id = $1', id)
  return member?.role === 'admin' ? next() : response.sendStatus(403)
}
const answer = (handle) => async (request, response) => {
  const result = await handle(request).catch(() => 500)
  return typeof result === 'number' ? response.sendStatus(result) : response.json(result ?? {})
}
export const app = express().use(express.json())
app.post('/join', answer(({ body }) => q("insert into member values ($1, 'guest') on conflict do nothing", body.id)))
${routes.join('\n')}`
}

function supportText(resources: readonly Resource[], { isStubbed, startMs }: Shape): string {
  const counts = Array.from({ length: SECTIONS }, (_, at) => `count${at} int default 0`)
  const seeded = isStubbed ? [] : Array.from({ length: PARTS }, (_, at) => `part${at}`)
  const tables = {
    member: 'id uuid primary key default gen_random_uuid(), role text',
    booking: 'item text',
    invitee: 'name text primary key',
    invitation: 'name text',
    import_log: 'id int primary key default 1, runs int default 0',
    ...Object.fromEntries(
      seeded.map((table) => [table, `id int primary key default 1, title text, ${counts}`]),
    ),
    ...Object.fromEntries(
      resources.map(({ table }) => [
        table,
        'id serial primary key, title text, likes int default 0, credit int default 100, stock int default 5',
      ]),
    ),
  }
  const schema = Object.entries(tables).map(
    ([name, columns]) => `create table if not exists ${name} (${columns})`,
  )
  const seeds = [...seeded, 'import_log'].map(
    (table) => `insert into ${table} default values on conflict do nothing`,
  )
  const emptied = ['member', 'booking', 'invitee', 'invitation', ...resources.map(({ table }) => table)]
  return `import { once } from 'node:events'
import { afterAll, expect, vi } from 'vitest'
import { app, pool, q, session } from './app.mjs'
await new Promise((resolve) => setTimeout(resolve, ${startMs}))
await pool.query(${JSON.stringify([...schema, ...seeds].join(';'))})
const server = app.listen(0, '127.0.0.1')
await once(server, 'listening')
afterAll(() => server.close() && pool.end())
export async function newAdmin() {
  await pool.query('${emptied.map((table) => `delete from ${table}`).join(';')}')
  return (await q("insert into member (role) values ('admin') returning id"))[0].id
}
export async function join(admin) {
  const id = crypto.randomUUID()
  await post(admin, '/join', { id }, 200)
  return id
}
export async function post(member, path, body, status) {
  ${isStubbed ? "vi.spyOn(session, 'memberOf').mockReturnValue(member)" : ''}
  const headers = { 'content-type': 'application/json'${isStubbed ? '' : ', authorization: member'} }
  const url = 'http://127.0.0.1:' + server.address().port + path
  const response = await fetch(url, { method: 'POST', headers, body: JSON.stringify(body) })
  await response.text()
  expect(response.status).toBe(status)
}`
}
