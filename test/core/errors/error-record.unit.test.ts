import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { errorJson, parseError, recordError, restoreError } from '../../../src/core/error-record.ts'
import { HoldfastError } from '../../../src/core/errors/errors.ts'
import { parseHttpAddress, withoutLogins, withoutSecrets } from '../../../src/core/text/secrets.ts'

const fail = (message: string, fields = {}) => Object.assign(new Error(message), fields)
const groups = (errors: unknown[]) => new Set(errors.map((error) => recordError(error).group)).size

describe('error groups', () => {
  it.each([
    ['a field', [410, 503].map((status) => fail('request failed', { status }))],
    [
      'the response, and both errors have the same code',
      [410, 503].map((status) => fail('no', { code: 'ERR_BAD', response: { status } })),
    ],
    ['the message', ['HTTP 410 for order 7', 'HTTP 503 for order 7'].map((text) => fail(text))],
    ['the reason phrase', ['mail 410 Gone', 'mail 503 Service Unavailable'].map((text) => fail(text))],
  ])('separate errors with different HTTP statuses if the status is in %s', (_, errors) =>
    expect(groups(errors)).toBe(2),
  )

  it.each([
    ['names', ['alice', 'bob', 'carol'].map((name) => fail(`customer ${name} is blocked`))],
    ['ids that look like a status', [404, 410, 503].map((id) => fail(`order ${id} is unknown`))],
    [
      'quoted values',
      ['a', 'b'].map((text) => fail(`invalid input syntax for type integer: "${text}"`, { code: '22P02' })),
    ],
    ['positions in a list', [['x'], [1, 'x']].map((list) => z.array(z.number()).safeParse(list).error)],
  ])('ignore %s', (_, errors) => expect(groups(errors)).toBe(1))

  it('separate the errors for two different missing columns', () => {
    expect(groups(['a', 'b'].map((name) => fail(`column "${name}" does not exist`, { code: '42703' })))).toBe(
      2,
    )
  })
})

it("keeps the group and root cause of a step's stored error when the saga fails with that error", () => {
  const record = recordError(
    new TypeError('fetch failed', { cause: fail('connect ECONNREFUSED', { code: 'ECONNREFUSED' }) }),
  )
  const cause = restoreError(parseError(JSON.stringify(record)))
  const again = recordError(new HoldfastError('SAGA_STEP_FAILED', { step: 'send', error: record }, { cause }))
  expect(again).toMatchObject({ group: record.group, headline: 'step "send" failed: connect ECONNREFUSED' })
  expect(again.causes?.at(-1)).toEqual(record.causes?.at(-1))
})

it('describes a Prisma connection error by its kind, host and port, because it has no useful message', () => {
  const cause = { kind: 'DatabaseNotReachable', host: '127.0.0.1', port: 5432 }
  const error = fail('P1001', { meta: { driverAdapterError: fail('DatabaseNotReachable', { cause }) } })
  expect(recordError(error).headline).toBe('DatabaseNotReachable: host 127.0.0.1, port 5432')
})

it('records a cycle of causes, and a value whose getters throw', () => {
  const cycle = fail('a')
  cycle.cause = fail('b', { cause: cycle })
  expect(recordError(cycle).headline).toBe('b')
  const hostile = new Proxy({}, { get: () => JSON.parse('') })
  expect(recordError(hostile).headline).toContain('cannot be inspected')
})

it.each([
  'Failed query: insert into t values ($1)\nparams: hunter2\n    at hunter2',
  "insert into `t` (`a`) values ('hunter2') - SQLITE_CONSTRAINT: NOT NULL constraint failed",
  '\nInvalid `prisma.user.create()` invocation:\n\n{ data: { password: "hunter2" } }\n\nArgument `name` is missing.',
  'no answer from https://shop:hunter2@pay.example/charge',
  'no answer from postgres://app:p/@hunter2@db/shop?password=hunter2',
])('removes sensitive values before storing the error message %j', (message) =>
  expect(errorJson(fail(message))).not.toContain('hunter2'),
)

it('leaves URLs without a password unchanged, and removes passwords from mistyped ones', () => {
  const plain = 'GET http://shop:8080/users/ada@example.com'
  expect([withoutSecrets(plain), withoutLogins(plain)]).toEqual([plain, plain])
  for (const typed of ['postgres:/app:hunter2@db', 'postgres//app:hunter2@db', 'app:hunter2@db'])
    expect(withoutLogins(`unknown command '${typed}'`)).not.toContain('hunter2')
  expect(parseHttpAddress('http://shop:a%40b@pay/charge?key=1')).toEqual({
    url: 'http://pay/charge?key=1',
    shown: 'http://pay/charge',
    headers: { authorization: `Basic ${btoa('shop:a@b')}` },
  })
})

it.each([
  'cannot reach api.example.com:443',
  'POST https://mail.example.com:465/send timed out',
  'no route to [::1]:587',
  'cannot reach api.example.status:443',
])('does not mistake a port for an HTTP status: %s', (message) => {
  expect(recordError(fail(message)).code).toBeUndefined()
})

it('finds the HTTP status in an error message that also contains a port number', () => {
  expect(recordError(fail('POST https://api.example.com:443/pay: 503')).code).toBe('503')
})
