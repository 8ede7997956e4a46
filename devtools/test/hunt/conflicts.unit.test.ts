import { beforeAll, expect, it } from 'vitest'
import type { RecordedCall } from '../../src/hunt/model.ts'
import { conflictsOf } from '../../src/hunt/plan/conflicts.ts'
import { ConflictNames } from '../../src/hunt/plan/names.ts'
import { labelOf } from '../../src/hunt/record/label.ts'
import { EMPTY_CATALOG } from '../../src/sql/catalog.ts'
import { loadSqlParser } from '../../src/sql/parser.ts'

beforeAll(loadSqlParser)

let id = 0
function call(url: string, texts: readonly string[], { row = 1, cookie = 'ada' } = {}): RecordedCall {
  return {
    id: id++,
    name: `POST ${url}`,
    script: 'app.js',
    isTest: false,
    atMs: 0,
    status: 200,
    request: { method: 'POST', url, headers: { cookie }, body: '', encoding: 'utf8' },
    statements: texts.map((text) => ({ task: '', text, values: [row] })),
    database: undefined,
    state: undefined,
    commits: 0,
    obstacles: new Set(),
  }
}

const predict = (calls: readonly RecordedCall[]) => conflictsOf(calls, new ConflictNames(calls), true)
const byDefault = (calls: readonly RecordedCall[]) => conflictsOf(calls, new ConflictNames(calls))
const pairsIn = (calls: readonly RecordedCall[]) => predict(calls).map(({ pair }) => pair.join(' × '))

const READ = 'select n from t where id = $1'
const WRITE = 'update t set n = 5 where id = $1'

it.each([
  [true, [READ, WRITE]],
  [true, ['begin', `${READ} for update`, 'insert into t (id) values ($1)', 'commit']],
  [true, ['insert into t (id) select $1 where not exists (select from t where id = $1)']],
  [true, ['begin', 'insert into t (n) values ($1)', 'select count(*) from t', 'commit']],
  [true, ['execute withdraw']],
  [false, [READ, READ]],
  [false, ['update t set n = n + 1 where id = $1']],
  [false, ['begin isolation level serializable', READ, WRITE, 'commit']],
])('predicts from the SQL alone whether a route can race with itself (%s for %j)', (expected, texts) => {
  expect(predict([call('/a', texts)]).length > 0).toBe(expected)
})

it.each([
  ['begin', 'commit'],
  ['savepoint s1', 'release savepoint s1'],
])('gives lower priority to a read that locks its row after "%s"', (begin, end) => {
  const locked = call('/a', [begin, `${READ} for update`, WRITE, end], { row: 2 })
  const interrupted = predict([locked, call('/b', [READ, WRITE])]).map(({ pair }) => pair[0])
  expect(interrupted.lastIndexOf('POST /b')).toBe(interrupted.indexOf('POST /a') - 1)
})

it('pairs a request with the same request of another user', () => {
  const conflicts = predict([call('/a', [READ, WRITE]), call('/me', [], { cookie: 'bob' })])
  expect(conflicts.map(({ examples }) => examples[0]?.[1].request?.headers.cookie)).toEqual(['ada', 'bob'])
})

it('pairs a request with a login from another test, using the tokens from that test', () => {
  const signUp = (token: string) => ({ ...call('/sign-up', []), issued: { 'field token': token } })
  const signOut = (token: string) => call('/sign-out', [READ, WRITE], { cookie: token })
  const signIn = () => call('/sign-in', [READ, WRITE], { row: 2, cookie: '' })
  const pairs = predict([signUp('ada-token'), signOut('ada-token'), signUp('bob-token'), signIn()])
  const guests = [...new Set(pairs.flatMap(({ examples }) => examples))].map(([, guest]) => guest)
  const signOuts = guests.filter(({ isMoved, name }) => isMoved && name === 'POST /sign-out')
  expect(signOuts.map(({ request }) => request?.headers.cookie)).toEqual(['ada-token', 'bob-token'])
})

it.each([
  ['primary', [{ table: 'token', column: 'token_id' }], 0],
  ['foreign', [], 1],
])(
  'pairs an insert with a lookup only if the lookup is not by primary key (%s key)',
  (_, primaryKeys, count) => {
    const state = {
      tables: { 'public.token': { columns: ['token_id'], types: ['integer'], rows: [['1']] } },
      sequences: {},
      catalog: { ...EMPTY_CATALOG, primaryKeys },
    }
    const signIn = call('/sign-in', ['insert into token (user_id) values ($1)'])
    const signOut = call('/sign-out', [
      'select * from token where token_id = $1',
      'delete from token where token_id = $1',
    ])
    const conflicts = predict([signIn, signOut].map((one) => ({ ...one, state })))
    expect(conflicts.filter(({ routes }) => routes.includes(signIn.name))).toHaveLength(count)
  },
)

it.each([
  ['/issues/1.json', READ, '/issues/*.json'],
  ['/users/ada', "select from t where name = 'ada'", '/users/*'],
  ['/users/a%40b.org', "select from t where name = 'a@b.org'", '/users/*'],
  ['/api/2/oauth2-authorize', READ, '/api/2/oauth2-authorize'],
  ['/orders/1/cancel', "insert into t (id, action) values ($1, 'cancel')", '/orders/*/cancel'],
])('uses the SQL to recognize path parameters in %s', (url, text, label) => {
  expect(labelOf({ name: `GET ${url}`, statements: [{ task: '', text, values: ['1'] }] })).toBe(
    `GET ${label}`,
  )
})

it('searches each of many routes with the same SQL, because their code may differ', () => {
  const calls = Array.from({ length: 30 }, (_, row) => call(`/route${row}`, [READ, WRITE], { row }))
  expect(new Set(pairsIn(calls)).size).toBe(30 * 30)
})

const routes = (count: number, lineOf?: (route: number) => number) =>
  Array.from({ length: count }, (_, route) => {
    const own = call(`/route${route}`, [READ, WRITE, `select from table${route}`])
    const frameAt = (line: number) => ({ file: 'app.js', line, column: 1, isOwn: true })
    const framesOf = (step: number) => lineOf && [frameAt(10 * lineOf(route) + step), frameAt(1_000 + route)]
    return { ...own, statements: own.statements.map((one, step) => ({ ...one, frames: framesOf(step) })) }
  })

it.each([undefined, () => 7])(
  'finds the same conflicts whether a middleware is shared by 5 routes or by 20',
  (lineOf) => {
    const conflicts = predict(routes(20, lineOf))
    expect(conflicts.map(({ relation }) => relation).sort()).toEqual(['twice', 'two calls'])
    expect(conflicts.map(({ routes }) => routes.length)).toEqual([20, 20])
    expect(predict(routes(5, lineOf))).toHaveLength(2)
  },
)

it('by default, pairs a read-modify-write route with itself and only three other routes', () => {
  const calls = Array.from({ length: 30 }, (_, row) => call(`/route${row}`, [READ, WRITE], { row }))
  expect(byDefault(calls)).toHaveLength(30 * (1 + 3))
})

it.each([
  [true, "update t set name = 'new', title = 'old' where id = $1"],
  [true, `update t set title = '{"theme": "dark"}' where id = $1`],
  [
    true,
    "insert into t (id, title) values ($1, 'old') on conflict (id) do update set title = excluded.title",
  ],
  [false, "update t set name = 'new' where id = $1"],
  [false, "update t set title = 'mine' where id = $1"],
  [false, "update t set title = title || '!' where id = $1"],
])('by default, pairs two routes only if one may write back a stale value (%s): %s', (expected, write) => {
  const table = { columns: ['id', 'name', 'title'], types: [], rows: [['1', 'ada', 'old']] }
  const calls = [
    call('/save', ['select * from t where id = $1', write]),
    call('/title', ["update t set title = 'theirs' where id = $1"]),
  ].map((one) => ({ ...one, state: { tables: { 'public.t': table }, sequences: {} } }))
  expect(byDefault(calls).some(({ pair: [a, b] }) => a !== b)).toBe(expected)
})

const BOOK = ['select count(*) from t', 'insert into t (n) values ($1)']
it.each([
  ['a role', true, ['insert into t (id) values ($1)'], [READ, 'update post set n = 1']],
  ['an owner', true, ['insert into t (id) values ($1)'], [READ, WRITE]],
  ['a deleted row', true, ['delete from t where id = $1'], [READ, WRITE]],
  ['a row that the route only shows', true, [WRITE], [READ]],
  ['a state', false, [READ, 'update t set n = 0 where id = $1'], [READ, WRITE]],
  ['a limit of two routes', false, BOOK, BOOK],
])(
  'pairs a request that failed a check of %s with the request that made it fail (ranked as unlikely: %s)',
  (_, isUnlikely, cause, route) => {
    const calls = [
      { ...call('/refused', route), script: 'other.js' },
      call('/cause', cause),
      { ...call('/refused', route.slice(0, 1)), status: 403 },
    ]
    expect(byDefault(calls).filter(({ relation }) => relation === 'refusal')).toMatchObject([{ isUnlikely }])
  },
)

it('searches routes separately if they send the same SQL from different source lines', () => {
  const interrupted = predict(routes(20, (route) => route)).map(({ pair }) => pair[0])
  expect(new Set(interrupted).size).toBe(20)
})

it('finds the only row that two routes share, even if it appears in the last of many calls', () => {
  const reader = call('/b', [READ, READ], { row: 299 })
  const writes = Array.from({ length: 300 }, (_, row) => call('/a', [WRITE], { row }))
  expect(predict([reader, ...writes])[0]?.examples[0]).toContain(writes.at(-1))
})

const LOCK = 'select from owner where id = $1 for update'

it.each([
  ['takes no lock', ['begin', LOCK], ['begin']],
  ['takes no advisory lock', ['begin', 'select pg_advisory_xact_lock($1)'], ['begin']],
  ['locks outside its transaction', ['begin', LOCK], [LOCK, 'begin']],
  ['takes no lock after a middleware with the same read', [READ, 'begin', LOCK], [READ, 'begin']],
])('searches a route separately from other callers of the same helper if it %s', (_, usual, faulty) => {
  const calls = [usual, usual, usual, usual, faulty].map((before, at) =>
    call(`/route${at}`, [...before, READ, WRITE, 'commit', `select from table${at}`]),
  )
  const own = byDefault([...calls, call('/me', [], { cookie: 'bob' })]).filter(
    ({ routes, split }) =>
      String(routes) === 'POST /route4' && split?.first.table === 't' && split.next.writes,
  )
  expect(own.map(({ relation }) => relation)).toEqual(expect.arrayContaining(['twice', 'other user']))
})
