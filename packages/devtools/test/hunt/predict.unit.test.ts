import { beforeAll, expect, it } from 'vitest'
import { labelOf } from '../../src/hunt/label.ts'
import type { RecordedCall } from '../../src/hunt/model.ts'
import { predict } from '../../src/hunt/predict.ts'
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

const READ = 'select n from t where id = $1'
const WRITE = 'update t set n = 5 where id = $1'

it.each([
  [1, [READ, WRITE]],
  [1, ['begin', `${READ} for update`, 'insert into t (id) values ($1)', 'commit']],
  [1, ['insert into t (id) select $1 where not exists (select from t where id = $1)']],
  [1, ['execute withdraw']],
  [0, [READ, READ]],
  [0, ['update t set n = n + 1 where id = $1']],
  [0, ['begin isolation level serializable', READ, WRITE, 'commit']],
])('suspects %i pairs in %j', (count, texts) => {
  expect(predict([call('/a', texts)])).toHaveLength(count)
})

it('ranks a locked read lower, and different rows last', () => {
  const locked = call('/a', ['begin', `${READ} for update`, WRITE, 'commit'], { row: 2 })
  expect(predict([locked, call('/b', [READ, WRITE])]).map((pair) => pair.id)).toEqual([
    'POST /b × POST /b',
    'POST /a × POST /a',
    'POST /a × POST /b',
  ])
})

it('pairs a request with the same request of another user', () => {
  const [pair] = predict([call('/a', [READ, WRITE]), call('/me', [], { cookie: 'bob' })])
  expect(pair?.variants.map(([, other]) => other.request?.headers.cookie)).toEqual(['ada', 'bob'])
})

it('sends a request in the test of a login with the tokens of that test', () => {
  const signUp = (token: string) => ({ ...call('/sign-up', []), issued: { 'field token': token } })
  const signOut = (token: string) => call('/sign-out', [READ, WRITE], { cookie: token })
  const signIn = () => call('/sign-in', [READ, WRITE], { row: 2, cookie: '' })
  const pairs = predict([signUp('ada-token'), signOut('ada-token'), signUp('bob-token'), signIn()])
  const guests = pairs.flatMap(({ variants }) => variants.map(([, guest]) => guest))
  const signOuts = guests.filter(({ isMoved, name }) => isMoved && name === 'POST /sign-out')
  expect(signOuts.map(({ request }) => request?.headers.cookie)).toEqual(['ada-token', 'bob-token'])
})

it.each([
  ['primary', [{ table: 'token', column: 'token_id' }], 0],
  ['foreign', [], 1],
])('knows whether an insert can change a lookup by a %s key', (_, primaryKeys, count) => {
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
  const pairs = predict([signIn, signOut].map((one) => ({ ...one, state })))
  expect(pairs.filter(({ names }) => names.includes(signIn.name))).toHaveLength(count)
})

it('ranks a double DELETE below other races', () => {
  const post = call('/a', [READ, WRITE])
  const deletion = {
    ...call('/a', [READ, 'delete from t where id = $1']),
    name: 'DELETE /a',
    request: { ...post.request, method: 'DELETE' },
  } as RecordedCall
  expect(predict([deletion, post]).at(-1)?.id).toBe('DELETE /a × DELETE /a')
})

it.each([
  ['/issues/1.json', READ, '/issues/*.json'],
  ['/users/ada', "select from t where name = 'ada'", '/users/*'],
  ['/users/a%40b.org', "select from t where name = 'a@b.org'", '/users/*'],
  ['/api/2/oauth2-authorize', READ, '/api/2/oauth2-authorize'],
  ['/orders/1/cancel', "insert into t (id, action) values ($1, 'cancel')", '/orders/*/cancel'],
])('labels %s by its SQL', (url, text, label) => {
  expect(labelOf({ name: `GET ${url}`, statements: [{ task: '', text, values: ['1'] }] })).toBe(
    `GET ${label}`,
  )
})

it('searches each of many routes with the same SQL', () => {
  const calls = Array.from({ length: 30 }, (_, row) => call(`/route${row}`, [READ, WRITE], { row }))
  const pairs = predict(calls)
  const twice = pairs.flatMap(({ variants }) => variants.filter(([a, b]) => a === b))
  expect(new Set(twice.flat())).toEqual(new Set(calls))
  expect(pairs.filter(({ mustMeet }) => mustMeet)).toHaveLength((30 * 29) / 2)
})

it('finds the only conflict of two kinds in the last of many calls', () => {
  const writes = Array.from({ length: 300 }, (_, row) => call('/a', [WRITE], { row }))
  const [pair] = predict([call('/b', [READ, READ], { row: 299 }), ...writes])
  expect(pair?.variants[0]).toContain(writes.at(-1))
})

it('keeps every combination of statuses', () => {
  const calls = [200, 201, 202, 302].map((status) => ({ ...call('/a', [READ, WRITE]), status }))
  const statuses = predict(calls)[0]?.variants.map((two) =>
    two
      .map(({ status }) => status)
      .sort()
      .join(),
  )
  expect(new Set(statuses).size).toBe(10)
})
