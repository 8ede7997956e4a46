/**
 * Tests `s.http` against real servers of each framework, over a network that loses responses.
 */

import { type HttpStepOptions, type SagaContext, sql } from 'holdfast'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { type FreshPool, freshPool } from '#support/postgres'
import { storeOnPool } from '#support/store-at'
import { until } from '#support/wait'
import { readStepHeaders, STEP_HEADERS } from '../../../src/participant/http/wire.ts'
import { idempotencyKey } from '../../../src/participant/step.ts'
import type { Store } from '../../../src/store/store.ts'
import {
  accountStep,
  frameworks,
  prepareAccounts,
  readAccount,
  serveAccounts,
} from '../../participant/account-step.ts'
import type { Service } from '../../participant/listen.ts'
import { type OpenedStore, quick, startWorker, stores } from '../stores.ts'

let journal: OpenedStore
let database: FreshPool
let accounts: Store
beforeAll(async () => {
  const onSqlite = stores[0] as (typeof stores)[number]
  journal = await onSqlite.open()
  database = await freshPool({ max: 10 })
  accounts = storeOnPool(database.pool)
  await prepareAccounts(accounts)
})
afterAll(async () => {
  await journal[Symbol.asyncDispose]()
  await database.drop()
})

const balance = z.object({ balance: z.number() })

/** Charges two accounts. If the second charge fails, the first is compensated. */
const pay = (name: string, url: string, second: Partial<HttpStepOptions<unknown>> = {}) =>
  journal.hf.saga(name, async (s: SagaContext, account: string) => {
    const first = await s.http('first', {
      url,
      input: { account: `${account} 1`, amount: 5 },
      schema: balance,
      compensate: true,
    })
    await s.http('second', {
      url,
      input: { account: `${account} 2`, amount: 7 },
      compensate: true,
      retry: quick,
      ...second,
    })
    return first.balance
  })

/** Names the call to which the idempotency key of a request belongs. */
function nameOfKey(headers: Headers): string {
  const { saga, step, phase } = readStepHeaders((name) => headers.get(name) ?? undefined)
  if (headers.get('idempotency-key') !== idempotencyKey(saga, step, phase)) return 'another key'
  return `${saga.replace(/~\w+$/, '')}/${step}${phase === 'do' ? '' : `:${phase}`}`
}

const amounts = async (id: string) => [
  (await readAccount(accounts, `${id} 1`)).balance,
  (await readAccount(accounts, `${id} 2`)).balance,
]

interface Sent {
  readonly key: string | null
  readonly epoch: string | null
  readonly authorization: string | null
}

/** Returns a `fetch` that records each call. The first `lose.answers` calls lose their response. */
function network(lose: { readonly answers?: number } = {}) {
  const sent: Sent[] = []
  const send: typeof fetch = async (url, init) => {
    const headers = new Headers(init?.headers)
    sent.push({
      key: nameOfKey(headers),
      epoch: headers.get(STEP_HEADERS.epoch),
      authorization: headers.get('authorization'),
    })
    const number = sent.length
    const response = await fetch(url, init)
    if (number > (lose.answers ?? 0)) return response
    await response.arrayBuffer()
    throw new TypeError('terminated')
  }
  return { sent, send }
}

describe.each(frameworks)('an HTTP step with a participant on %s', (framework) => {
  let service: Service
  let url: string
  beforeAll(async () => {
    service = await serveAccounts(framework, accounts)
    url = `${service.url}/step`
  })
  afterAll(() => service[Symbol.asyncDispose]())
  const id = (what: string) => `${framework} ${what}`

  it('sends the idempotency key, the epoch and custom headers', async () => {
    const { hf, store } = journal
    const { sent, send } = network()
    const job = pay('headers', url, { fetch: send, headers: { authorization: 'Bearer x' } })
    await using _worker = await startWorker(hf, [job])
    expect(await job.run(id('headers'), { id: id('headers') })).toBe(5)
    const [lease] = await store.query<{ epoch: unknown }>(
      sql`select max(epoch) as epoch from ${store.table('lease')} where scope = 'work-runners/members'`,
    )
    expect(sent).toEqual([
      {
        key: `${id('headers')}/second`,
        epoch: expect.stringMatching(/^[1-9]\d*$/),
        authorization: 'Bearer x',
      },
    ])
    expect(Number(sent[0]?.epoch)).toBeLessThanOrEqual(Number(lease?.epoch))
    expect(await amounts(id('headers'))).toEqual([5, 7])
  })

  it('fails and is compensated if the response does not match the schema', async () => {
    const { hf } = journal
    const { sent, send } = network()
    const schema = z.object({ balance: z.number(), receipt: z.string() })
    const job = pay('lacks', url, { fetch: send, schema })
    await using _worker = await startWorker(hf, [job])
    const handle = await job.start(hf, id('lacks'), { id: id('lacks') })
    await expect(handle.result()).rejects.toMatchObject({
      code: 'WORK_FAILED',
      message: expect.stringMatching(/step "second" failed.*receipt/s),
    })
    // The step is not retried, because the response would be the same. The second request is the
    // compensation.
    expect(sent.map((one) => one.key)).toEqual([`${id('lacks')}/second`, `${id('lacks')}/second:compensate`])
    expect(await amounts(id('lacks'))).toEqual([0, 0])
  })

  it('fails without a retry or a compensation if the participant rejects the input', async () => {
    const { hf } = journal
    const { sent, send } = network()
    const job = pay('invalid', url, { fetch: send, input: { account: '' } })
    await using _worker = await startWorker(hf, [job])
    await expect(job.run(id('invalid'), { id: id('invalid') })).rejects.toThrow('does not match')
    expect(sent.length).toBe(1)
    expect(await amounts(id('invalid'))).toEqual([0, 0])
  })
})

describe('an HTTP step that gets no response', () => {
  it('is retried with the same key after a timeout, and the late attempt takes effect once', async () => {
    const { hf } = journal
    let release = (): void => {}
    const late = new Promise<void>((resolve) => {
      release = resolve
    })
    let entered = 0
    await using service = await serveAccounts('express', accounts, {
      ...accountStep,
      do: async (tx, input, context) => {
        const answer = await accountStep.do?.(tx, input, context)
        if (input.account === 'slow 2') {
          entered += 1
          await late
        }
        return answer
      },
    })
    const { sent, send } = network()
    const job = pay('slow', `${service.url}/step`, {
      fetch: send,
      timeoutMs: 300,
      retry: { maxAttempts: 1_000, initialDelayMs: 1, maxDelayMs: 20 },
    })
    await using _worker = await startWorker(hf, [job])
    const handle = await job.start(hf, 'slow', { id: 'slow' })
    await until(() => sent.length > 1, { what: 'the step to be called again' })
    release()
    expect(await handle.result()).toBe(5)
    expect(entered).toBe(1)
    expect(new Set(sent.map((one) => one.key))).toEqual(new Set(['slow/second']))
    expect(await amounts('slow')).toEqual([5, 7])
  })

  it('is compensated, and the compensation is retried until the participant responds', async () => {
    const { hf } = journal
    await using service = await serveAccounts('fastify', accounts)
    const url = `${service.url}/step`
    // The participant handles both attempts and the first compensation, but these three responses are lost.
    const { sent, send } = network({ answers: 3 })
    const job = pay('gone', url, {
      fetch: send,
      retry: { maxAttempts: 2, ...quick },
      compensateRetry: { maxAttempts: 5, ...quick },
    })
    await using _worker = await startWorker(hf, [job])
    await expect(job.run('gone', { id: 'gone' })).rejects.toMatchObject({ code: 'WORK_FAILED' })
    expect(sent.map((one) => one.key)).toEqual([
      'gone/second',
      'gone/second',
      'gone/second:compensate',
      'gone/second:compensate',
    ])
    expect(await amounts('gone')).toEqual([0, 0])
  })

  it('makes the saga stuck if its compensation gets no response either', async () => {
    const { hf } = journal
    await using service = await serveAccounts('hono', accounts)
    const { send } = network({ answers: 100 })
    const job = pay('down', `${service.url}/step`, {
      fetch: send,
      retry: { maxAttempts: 1 },
      compensateRetry: { maxAttempts: 2, ...quick },
    })
    await using _worker = await startWorker(hf, [job])
    await expect(job.run('down', { id: 'down' })).rejects.toMatchObject({
      code: 'WORK_STUCK',
      message: expect.stringMatching(/compensation of step "second" failed: TypeError: terminated/),
    })
  })
})
