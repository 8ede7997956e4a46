import * as v from 'valibot'
import { expect, it } from 'vitest'
import { backoffMs } from '../../../src/core/time/backoff.ts'
import { consumerRetryOption } from '../../../src/messaging/inbox/retry-policy.ts'
import { blame, type Evidence } from '../../../src/primitives/callback/blame.ts'

const coded = (code: string, cause?: Error) => Object.assign(new Error(code, { cause }), { code })
const lost = coded('STORE_UNAVAILABLE')

it.each<[string, unknown, Evidence, string]>([
  ['a timeout before the handler has begun', coded('TRANSACTION_TIMEOUT'), { hasBegun: false }, 'store'],
  ['a timeout in the handler', coded('TRANSACTION_TIMEOUT'), { hasBegun: true }, 'callback'],
  ['an outage of another database', lost, { hasBegun: true, connection: { lost: undefined } }, 'callback'],
  ['any error on a lost connection', new Error('no'), { hasBegun: true, connection: { lost } }, 'connection'],
  ['a lost reply to COMMIT', coded('COMMIT_UNKNOWN'), { hasBegun: true }, 'connection'],
  ['a deferred constraint', coded('CONSTRAINT_VIOLATED'), { hasBegun: true }, 'callback'],
  [
    'a transaction timeout enforced by the server',
    coded('STORE_UNAVAILABLE', coded('25P04')),
    { hasBegun: true },
    'callback',
  ],
])(
  'decides whether the store, the connection or the handler is responsible for %s',
  (_title, error, evidence, cause) => {
    expect(blame(error, evidence)).toBe(cause)
  },
)

it('retries for more than three hours by default, even with the shortest pauses', () => {
  const retry = v.parse(consumerRetryOption, undefined)
  const pauses = Array.from({ length: retry.maxAttempts - 1 }, (_, i) =>
    backoffMs(i + 1, retry, { random: () => 0 }),
  )
  expect(pauses.reduce((sum, ms) => sum + ms)).toBeGreaterThan(3 * 3_600_000)
})
