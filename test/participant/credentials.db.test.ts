/** `headers` and `token` as functions, for tokens that expire. */
import { createServer as createHttpServer } from 'node:http'
import { createServer } from 'node:net'
import { callStep } from 'holdfast/http'
import { callThriftStep } from 'holdfast/thrift'
import { expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { listenInTest } from './listen-in-test.ts'
import { answerThrift } from './thrift-service.ts'

const CALL = { saga: 's', step: 'a', phase: 'do', epoch: 1n } as const
const WAITS = { code: 'STEP_UNANSWERED', outcome: 'not-applied', details: { isUnavailable: true } }

/** As long as a JSON Web Token with many claims. */
const tokenOf = (era: number) => `secret-${era}-${'x'.repeat(2_000)}`

it.each(['http', 'thrift'])(
  'a compensation over %s fetches a new token after the old one has expired, and no token is stored or logged',
  async (kind) => {
    const logged: unknown[] = []
    const write = (...parts: unknown[]) => logged.push(parts)
    await using shop = await freshHoldfast('sqlite', { log: { debug: write, warn: write, error: write } })
    let era = 1
    const phases: unknown[] = []
    const accept = (phase: unknown, token: unknown) => token === tokenOf(era) && phases.push(phase)
    const port = await listenInTest(
      kind === 'thrift'
        ? createServer(answerThrift((phase, token) => (accept(phase, token) ? 'done' : 'unauthorized')))
        : createHttpServer(({ headers }, response) => {
            const error = { code: 'EXPIRED', message: `${headers['x-token']} has expired` }
            if (accept(headers['holdfast-phase'], headers['x-token'])) response.end('{"result":null}')
            else response.writeHead(401).end(JSON.stringify({ error }))
          }),
    )

    // For each phase, the identity provider first fails, and then returns a token that has just expired.
    let requests = 0
    async function token(): Promise<string> {
      if (++requests % 3 === 1) throw new Error('the identity provider is down')
      return tokenOf(requests % 3 === 2 ? 0 : era)
    }
    const retry = { maxAttempts: 1, initialDelayMs: 1 }
    const call = {
      url: `${kind}://127.0.0.1:${port}/charge`,
      compensate: true,
      retry,
      compensateRetry: retry,
    }
    const checkout = shop.hf.saga('checkout', async (s) => {
      if (kind === 'thrift') await s.thrift('charge', { ...call, token })
      else await s.http('charge', { ...call, headers: async () => ({ 'x-token': await token() }) })
      era = 2
      throw new Error('sold out')
    })
    await shop.hf.worker([checkout]).start()
    await expect(checkout.run(undefined)).rejects.toThrow('sold out')
    expect({ phases, requests }).toEqual({ phases: ['do', 'compensate'], requests: 6 })
    for (const kept of [logged, await shop.query('select * from holdfast_work_call')]) {
      expect(JSON.stringify(kept)).toContain('the identity provider is down')
      expect(JSON.stringify(kept)).not.toContain('secret-')
    }
  },
)

it('an HTTP step does not use up an attempt if its headers function times out', async () => {
  await using shop = await freshHoldfast('sqlite')
  let requests = 0
  const checkout = shop.hf.saga('checkout', (s) =>
    s.http('charge', {
      url: 'http://payments',
      headers: () => new Promise(() => requests++),
      compensate: true,
      timeoutMs: 20,
      retry: { maxAttempts: 1, initialDelayMs: 1 },
    }),
  )
  await shop.hf.worker([checkout]).start()
  const order = await checkout.start(shop.hf, undefined)
  await expect.poll(() => requests).toBeGreaterThan(2)
  // Nothing was sent, so the saga ends without a compensation, which could not be sent either.
  await order.cancel()
  await expect(order.result()).rejects.toMatchObject({ code: 'WORK_CANCELLED' })
})

it.each([
  [undefined],
  ['secret\n'],
  [new Headers({ a: 'secret' })],
  [{ a: undefined }],
  [{ a: 'secret\nmore' }],
])(
  'a remote step sends nothing, and keeps the value out of its error, if the headers or token function returns %o',
  async (value) => {
    const get = () => value as never
    const expected = { ...WAITS, message: expect.stringMatching(/^(?!.*secret).*its result must be/s) }
    await expect(callStep('http://127.0.0.1:1', { ...CALL, headers: get })).rejects.toMatchObject(expected)
    await expect(callThriftStep('thrift://127.0.0.1:1/a', { ...CALL, token: get })).rejects.toMatchObject(
      expected,
    )
  },
)

it('callStep rejects a promise as its headers option, because no headers would be sent', async () => {
  const headers = Promise.resolve({ authorization: 'secret' }) as never
  await expect(callStep('http://127.0.0.1:1', { ...CALL, headers })).rejects.toMatchObject({
    code: 'CONFIG_INVALID',
  })
})
