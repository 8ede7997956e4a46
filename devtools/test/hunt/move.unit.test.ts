import { beforeAll, expect, it } from 'vitest'
import { moved, type ObservedCall } from '../../src/hunt/plan/move.ts'
import { loadSqlParser } from '../../src/sql/parser.ts'

beforeAll(loadSqlParser)

/** A call that reads a post and writes one of its comments. */
function call(post: string, comment: string, request = {}): ObservedCall {
  const table = (id: string) => ({ columns: ['id'], types: ['bigint'], rows: [[id], ['99']] })
  return {
    request: { method: 'POST', url: '/', headers: {}, body: '', encoding: 'utf8', ...request },
    statements: [
      { task: '', text: 'select * from post where id = $1', values: [post] },
      { task: '', text: 'update comment set stars = 1 where id = $1', values: [comment] },
    ],
    state: { tables: { 'public.post': table(post), 'public.comment': table(comment) }, sequences: {} },
  }
}

const LARGE = '9007199254740993'

it.each([
  ['url', '/posts/1/comments/1.json?page=1', `/posts/7/comments/${LARGE}.json?page=1`],
  ['body', '{"postId":1,"ids":[1],"stars":1}', `{"postId":7,"ids":[${LARGE}],"stars":1}`],
  ['body', 'post_id=1&stars=1&text=a+b', 'post_id=7&stars=1&text=a+b'],
])('replaces only the row ids in the %s %s', (part, given, expected) => {
  expect(moved(call('1', '1', { [part]: given }), call('7', LARGE))).toMatchObject({ [part]: expected })
})

it('gives a request the credentials of the test in which it is replayed, or keeps its own if that test has none', () => {
  const guest = call('1', '1', { headers: { cookie: 'ada' } })
  expect(moved(guest, call('7', '8', { headers: { cookie: 'bob' } })).headers).toEqual({ cookie: 'bob' })
  expect(moved(guest, call('7', '8')).headers).toEqual({ cookie: 'ada' })
})
