import { idempotent } from 'holdfast/http'
import { beforeAll, expect, it } from 'vitest'
import { type FreshHoldfast, freshHoldfast } from '#support/fresh-holdfast'

let db: FreshHoldfast
beforeAll(async () => {
  db = await freshHoldfast('sqlite')
  return () => db[Symbol.asyncDispose]()
})

const route = (request: Request) => idempotent(db.hf, { scope: () => 'ada' }, () => new Response())(request)
const post = (key: string, body: Blob | FormData) =>
  new Request('http://shop.test/', { method: 'POST', body, headers: { 'idempotency-key': key } })
const typed = (type: string) => (text: string) => new Blob([Buffer.from(text, 'latin1')], { type })
const [json, fields, text] = [
  typed('application/json'),
  typed('application/x-www-form-urlencoded'),
  typed('text/plain'),
]
function form(content: string, name = 'a.txt'): FormData {
  const body = new FormData()
  body.set('title', 'receipt')
  body.set('file', text(content), name)
  return body
}

it.each([
  ['another multipart boundary', 200, form('12'), form('12')],
  ['equivalent JSON', 200, json('{"a":"x","b":[100,0]}'), json(' { "b": [1.0e2, 0.0], "a": "\\u0078" }')],
  ['an explicit charset', 200, json('{}'), typed('application/json; charset=UTF-8')('{}')],
  ['equivalent form fields', 200, fields('a=x+y&b=%7E'), fields('b=~&a=x%20y')],
  ['the same invalid JSON', 200, json('{'), json('{')],
  ['another file', 422, form('\xfe'), form('\xff')],
  ['another file name', 422, form('12'), form('12', 'b.txt')],
  [
    'a different integer that rounds to the same double',
    422,
    json('9007199254740993'),
    json('9007199254740992'),
  ],
  ['a string instead of a number', 422, json('1'), json('"n1e0"')],
  ['JSON that differs only in a duplicate property name', 422, json('{"a":1,"a":2}'), json('{"a":2}')],
  ['different invalid bytes in its JSON', 422, json('"\xfe"'), json('"\xff"')],
  ['different invalid bytes in a form field', 422, fields('a=%fe'), fields('a=%ff')],
  ['form values in a different order', 422, fields('a=1&a=2'), fields('a=2&a=1')],
  ['an escaped separator', 422, fields('a=1&b=2'), fields('a=1%26b=2')],
  ['added whitespace in plain text', 422, text('{}'), text('{ }')],
  ['another media type', 422, text('a=1'), fields('a=1')],
])(
  'if a request reuses its Idempotency-Key with %s, the response has status %i',
  async (_, status, first, retry) => {
    const key = crypto.randomUUID()
    expect((await route(post(key, first))).status).toBe(200)
    expect((await route(post(key, retry))).status).toBe(status)
  },
)

it("does not confuse a client's Idempotency-Key with the same key in the server's own hf.once call", async () => {
  await route(post('invoice', json('{}')))
  expect(await db.hf.once({ scope: 'ada', idempotencyKey: 'invoice' }, () => 'billed')).toBe('billed')
})

it('says what to do if middleware has read the body', async () => {
  const request = post('read', json('{}'))
  await request.json()
  await expect(route(request)).rejects.toThrow('request.clone()')
})
