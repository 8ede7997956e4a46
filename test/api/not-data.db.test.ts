/**
 * An HTTP client's response object refers to its request and, through the agent, to other requests. Tests
 * that none of this is stored, because it contains credentials.
 */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import axios from 'axios'
import { createAdmin } from 'holdfast/admin'
import * as v from 'valibot'
import { describe, expect, it, onTestFinished } from 'vitest'
import { type StoreKind, storeKinds } from '#support/stores'
import { silentLog } from '../../src/index.ts'
import { freshShop, record } from './messages/shop.ts'

const TOKEN = 'token_of_a_tenant'
const headers = { authorization: `Bearer ${TOKEN}` }

/** A shop, and a partner that responds with 400 at `/refuse`. */
async function shopWithPartner(kind: StoreKind) {
  const warnings: string[] = []
  const warn = (...parts: unknown[]) => void warnings.push(JSON.stringify(parts))
  const shop = await freshShop(kind, { log: { ...silentLog, warn, error: warn } })
  const partner = { calls: 0 }
  const server = createServer((request, response) => {
    partner.calls += 1
    response.writeHead(request.url === '/refuse' ? 400 : 200).end('{}')
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  onTestFinished(() => void server.close().closeAllConnections())
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  const post = (path = '/', adapter = 'http') =>
    axios.post(url + path, {}, { headers, adapter, proxy: false })

  /** Returns the logs, and all rows of Holdfast's tables, that have the token. */
  const leaks = () =>
    shop.hf.transaction(async (tx) => {
      const tables = await tx.query(
        kind === 'sqlite'
          ? "select name from sqlite_master where type = 'table'"
          : "select 'holdfast.' || tablename as name from pg_tables where schemaname = 'holdfast'",
      )
      const texts = [...warnings]
      for (const { name } of tables)
        for (const row of await tx.query(`select * from ${name}`)) texts.push(Object.values(row).join())
      return texts.filter((text) => text.includes(TOKEN))
    })
  return { ...shop, url, post, partner, warnings, leaks }
}

describe.each(storeKinds)("an HTTP client's response object, which cannot be stored, on %s", (kind) => {
  it.each([false, true])(
    'is dropped if a job returns it, and the job still completes (replayed: %s)',
    async (alwaysReplay) => {
      const { hf, url, post, partner, warnings, leaks } = await shopWithPartner(kind)
      const clients: (() => unknown)[] = [
        () => post(),
        () => post('/', 'fetch'),
        () => fetch(url, { headers }),
      ]
      const webhook = hf.job('webhook', (client: number) => clients[client]?.())
      const jobs = await Promise.all([0, 1, 2].map((client) => webhook.start(hf, client)))
      await hf.worker([webhook], { alwaysReplay }).drain()

      expect(await leaks()).toEqual([])
      expect(partner.calls).toBe(alwaysReplay ? 6 : 3) // `alwaysReplay` runs each job twice
      for (const job of jobs) {
        expect(await job.state()).toBe('completed')
        await expect(job.result()).rejects.toMatchObject({ code: 'RESULT_DROPPED', outcome: 'applied' })
      }
      await expect(jobs[0]?.result()).rejects.toThrow(/\$\.request.*ClientRequest/)
      expect(warnings).toEqual([expect.stringMatching(/return only the fields that you need.*webhook/)])
    },
  )

  it('is reported as dropped to the parent of the job, which can continue or compensate', async () => {
    const { hf, post, partner, leaks } = await shopWithPartner(kind)
    const webhook = hf.job('webhook', () => post())
    const undone: unknown[] = []
    const parent = hf.saga('parent', async (s, catches: boolean) => {
      const called = s.child('notify', webhook, undefined, {
        compensate: ({ result }) => void undone.push(result),
      })
      return catches ? called.catch((error) => error.code) : called
    })
    const [catching, failing] = [await parent.start(hf, true), await parent.start(hf, false)]
    await hf.worker([parent, webhook], { alwaysReplay: true }).drain()

    expect(await catching.result()).toBe('RESULT_DROPPED')
    await expect(failing.result()).rejects.toThrow(/result was dropped/)
    expect([partner.calls, undone, await leaks()]).toEqual([4, [undefined], []])
  })

  it('makes a saga stuck if a step returns it, and that step can still be compensated', async () => {
    const { hf, post, partner, leaks } = await shopWithPartner(kind)
    let refunds = 0
    const pay = hf.saga('pay', (s) => s.step('charge', () => post(), { compensate: () => void refunds++ }))
    const saga = await pay.start(hf)
    await hf.worker([pay]).drain()
    await expect(saga.result()).rejects.toThrow(/stuck.*result of step "charge": \$\.request/)
    expect([partner.calls, refunds, await leaks()]).toEqual([1, 0, []])

    await createAdmin(hf).run({ action: 'work.compensate', filter: { ids: [saga.id] } }, { actor: 'ada' })
    await hf.worker([pay]).drain()
    expect([partner.calls, refunds]).toEqual([1, 1])
  })

  it('rolls back a transaction and `once`, without a retry', async () => {
    const { hf, post, effects, leaks } = await shopWithPartner(kind)
    const response = await post()
    let runs = 0
    const write = async (tx: Parameters<typeof record>[0]) => {
      await record(tx, `run ${++runs}`)
      return { response }
    }
    const job = hf.job('job', (_, { transaction }) => transaction('write', write))
    const saga = hf.saga('saga', (s) => s.transaction('write', write))
    const started = [await job.start(hf), await saga.start(hf)]
    await hf.worker([job, saga]).drain()

    for (const handle of started) await expect(handle.result()).rejects.toThrow('$.response.request')
    await expect(hf.once({ scope: 'test', idempotencyKey: 'k' }, write)).rejects.toThrow('$.response.request')
    expect([runs, await effects(), await leaks()]).toEqual([3, [], []])
  })

  it('is rejected as an input, a signal or an event', async () => {
    const { hf, post, leaks } = await shopWithPartner(kind)
    const value = { all: [{ request: (await post()).request }] }
    const saga = hf.saga('saga', (s, _: unknown) => s.receive('answer'))
    const topic = hf.topic('answers', { events: { answered: v.any() }, key: () => 'key' })
    const waiting = await saga.start(hf, 1)
    for (const call of [
      () => saga.start(hf, value),
      () => waiting.signal('answer', value),
      () => hf.transaction((tx) => topic.publish(tx, 'answered', value)),
      () => hf.once({ scope: 'test', idempotencyKey: 'k', input: value }, () => 1),
    ])
      await expect(call()).rejects.toMatchObject({
        code: 'PAYLOAD_INVALID',
        details: { issues: [{ path: '$.all[0].request' }] },
      })
    expect(await leaks()).toEqual([])
  })

  it('is left out of an error, which is always stored', async () => {
    const { hf, post, leaks } = await shopWithPartner(kind)
    const retry = { maxAttempts: 2, initialDelayMs: 1 }
    const settles = hf.job('settles', () => Promise.allSettled([post('/refuse')]))
    const reports = hf.job('reports', (error: unknown) => error)
    const throws = ['http', 'fetch'].flatMap((adapter) => [
      hf.job(`refused ${adapter}`, () => post('/refuse', adapter), { retry }),
      hf.job(`throws ${adapter}`, async () => Promise.reject(await post('/', adapter)), { retry }),
      hf.job(
        `wraps ${adapter}`,
        async () => Promise.reject(Error('no', { cause: await post('/', adapter) })),
        {
          retry,
        },
      ),
    ])
    const settled = await settles.start(hf)
    const reported = await reports.start(hf, await post('/refuse').catch((error) => error))
    const failed = await Promise.all(throws.map((job) => job.start(hf)))
    await hf.worker([settles, reports, ...throws]).start()

    const error = { name: 'AxiosError', code: 'ERR_BAD_REQUEST', status: 400 }
    expect(await settled.result()).toMatchObject([{ status: 'rejected', reason: error }])
    expect(await reported.result()).toMatchObject(error)
    for (const job of failed) await expect(job.result()).rejects.toMatchObject({ code: 'WORK_FAILED' })
    expect(await leaks()).toEqual([])
  })
})
