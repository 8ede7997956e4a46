import { beforeAll, expect, it } from 'vitest'
import type { RecordedCall } from '../../src/hunt/model.ts'
import { suspectsOf } from '../../src/hunt/plan/suspects.ts'
import { loadSqlParser } from '../../src/sql/parser.ts'

beforeAll(loadSqlParser)

/** Returns the suspected races of two routes with the same SQL. If `line` is undefined, they have no stack traces. */
function suspectsAt(line: number | undefined) {
  const frames = line === undefined ? undefined : [{ file: '/app/views.py', line, column: 1, isOwn: true }]
  const calls = ['/a', '/b'].map(
    (url, id): RecordedCall => ({
      id,
      name: `POST ${url}`,
      script: '',
      isTest: true,
      atMs: 0,
      status: 200,
      request: { method: 'POST', url, headers: {}, body: '', encoding: 'utf8' },
      statements: ['select n from t where id = 1', 'update t set n = 5 where id = 1'].map((text) => ({
        task: '',
        text,
        values: [],
        frames,
      })),
      database: undefined,
      state: undefined,
      commits: 1,
      obstacles: new Set(),
    }),
  )
  return suspectsOf(calls, '/app')
}

it('merges the suspected races of routes that share a source line', () => {
  expect(suspectsAt(7)).toMatchObject([{ routes: ['POST /a', 'POST /b'], lines: ['views.py:7'] }])
})

it.each([
  ['the line', 0, ['views.py']],
  ['the file', undefined, []],
])('does not merge the suspected races of different routes if %s is unknown', (_, line, lines) => {
  expect(suspectsAt(line)).toMatchObject([
    { routes: ['POST /a'], lines },
    { routes: ['POST /b'], lines },
  ])
})
