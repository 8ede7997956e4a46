/** @module-tag slow */
import { createServer } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { createAdmin } from 'holdfast/admin'
import * as v from 'valibot'
import { expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { until } from '#support/wait'
import { authenticate, readWork, startWork } from '../../src/primitives/thrift/idl.ts'
import { serve } from '../cli/serving.ts'
import { listen } from '../participant/listen.ts'

const start = (id: string, service: string, more = {}) => ({
  name: 'transaction',
  id,
  inputJson: JSON.stringify({ steps: [{ service, action: 'a', ...more }] }),
})

it('runs other transactions while a service hangs with more calls than the runner has slots', async () => {
  await using db = await freshHoldfast('postgres')
  let hanging = 0
  await using mail = await listen(createServer(() => void hanging++))
  await using accounts = await listen(createServer((_, response) => response.end('{"result":null}')))
  const services = { mail: { url: mail.url, timeoutMs: 600_000 }, accounts: { url: accounts.url } }
  const { client, log } = await serve({ store: db.url, services })
  const { inputJson } = start('', 'mail')
  await db.query(
    `select holdfast.holdfast_start('transaction', '${inputJson}') from generate_series(1, 1200)`,
  )
  await until(
    async () => hanging >= 8 && (await db.query('select from holdfast.holdfast_work')).length === 1_200,
    { intervalMs: 200 },
  )
  await client.call(startWork, start('payment', 'accounts'))
  const { success } = await client.call(readWork, { id: 'payment', waitTimeoutMs: 60_000 })
  expect([success?.state, hanging]).toEqual(['completed', 8])
  expect(log()).not.toContain('could not run a step')
})

it('limits a backlog of steps and events to 8 concurrent calls, and finishes started transactions first', async () => {
  await using db = await freshHoldfast('postgres')
  const [seen, held] = [[] as string[], [] as (() => void)[]]
  let [open, mostOpen, isHolding] = [0, 0, true]
  await using shop = await listen(
    createServer(({ url = '' }, response) => {
      seen.push(url)
      mostOpen = Math.max(mostOpen, ++open)
      const answer = () => {
        open--
        response.end('{"result":null,"handled":true}')
      }
      if (isHolding) held.push(answer)
      else setTimeout(answer, 50)
    }),
  )
  const { client } = await serve({ store: db.url, services: { shop: { url: shop.url, topics: ['orders'] } } })
  const orders = db.hf.topic('orders', { events: { placed: v.number() }, key: String })
  const inputJson = JSON.stringify({ steps: ['a', 'b'].map((action) => ({ service: 'shop', action })) })
  for (let n = 0; n < 100; n++) {
    await db.hf.transaction((tx) => orders.publish(tx, 'placed', n))
    await client.call(startWork, { name: 'transaction', id: `${n}`, inputJson })
  }
  await until(() => held.length >= 8)
  isHolding = false
  for (const answer of held) answer()
  await until(() => seen.length === 300)
  expect(mostOpen).toBe(8)
  expect(seen.indexOf('/steps/b')).toBeLessThan(seen.lastIndexOf('/steps/a') - 8)
})

it('reserves half of the concurrency limit for steps while event deliveries hang', async () => {
  await using db = await freshHoldfast('postgres')
  let hanging = 0
  await using shop = await listen(
    createServer(({ url }, response) => (url === '/events' ? hanging++ : response.end('{"result":null}'))),
  )
  const topics = ['mails', 'letters']
  const services = { shop: { url: shop.url, topics, timeoutMs: 600_000 } }
  for (const name of topics) {
    const topic = db.hf.topic(name, { events: { send: v.number() }, key: String })
    for (let n = 0; n < 20; n++) await db.hf.transaction((tx) => topic.publish(tx, 'send', n))
  }
  const { client } = await serve({ store: db.url, services })
  await until(() => hanging >= 4)
  await client.call(startWork, start('checkout', 'shop'))
  const { success } = await client.call(readWork, { id: 'checkout', waitTimeoutMs: 30_000 })
  expect([success?.state, hanging]).toEqual(['completed', 4])
})

it("applies timeoutMs to a call's processing time, but not to the time that it is queued at the service", async () => {
  await using db = await freshHoldfast('postgres')
  let worker = Promise.resolve()
  await using shop = await listen(
    createServer(({ url }, response) => {
      if (url === '/steps/hangs') return
      worker = worker.then(() => sleep(700)).then(() => void response.end('{"result":null}'))
    }),
  )
  const { client } = await serve({ store: db.url, services: { shop: { url: shop.url, timeoutMs: 4_000 } } })
  const actions = ['hangs', ...'abcdefgh']
  for (const action of actions)
    await client.call(startWork, start(action, 'shop', { action, kind: 'final', retry: { maxAttempts: 1 } }))
  const ends = []
  for (const id of actions) ends.push((await client.call(readWork, { id, waitTimeoutMs: 60_000 })).success)
  expect(ends.map((end) => end?.state)).toEqual(['failed', ...Array(8).fill('completed')])
  expect(ends[0]?.message).toContain('timeout after 4000 ms')
})

it('serve keeps a transaction waiting until a process runs whose configuration includes the required service', async () => {
  await using db = await freshHoldfast('postgres')
  await using loyalty = await listen(createServer((_, response) => response.end('{"result":null}')))
  const old = await serve({ store: db.url })
  await old.client.call(startWork, start('early', 'loyalty', { retry: { maxAttempts: 1 } }))
  await until(() => old.log().includes('has no service "loyalty"'))
  await old.stop()
  const { client } = await serve({ store: db.url, services: { loyalty: { url: loyalty.url } } })
  const { success } = await client.call(readWork, { id: 'early', waitTimeoutMs: 60_000 })
  expect(success?.state).toBe('completed')
})

it('rejects a step with an invalid retry policy', async () => {
  const { client } = await serve({})
  for (const retry of [{ maxAttempts: 0 }, { max_attempts: 3 }, { initialDelayMs: 2, maxDelayMs: 1 }, 3])
    expect((await client.call(startWork, start('a', 'shop', { retry }))).invalid?.message).toContain('retry')
})

it('erasing a transaction of serve also removes its results from its final event, and says how to erase them at its services', async () => {
  await using db = await freshHoldfast('postgres')
  let events = 0
  await using crm = await listen(
    createServer(({ url }, response) => {
      events += Number(url === '/events')
      response.end('{"result":"Marker Lane","handled":true}')
    }),
  )
  const { client } = await serve({ store: db.url, services: { crm: { url: crm.url, topics: ['ends'] } } })
  const inputJson = JSON.stringify({ steps: [{ service: 'crm', action: 'a' }], publishTo: 'ends' })
  await client.call(startWork, { name: 'transaction', id: 'o7', inputJson })
  const count = async (rows: string) => (await db.query(`select from holdfast.holdfast_${rows}`)).length
  await until(async () => events === 1 && (await count('queue_pending')) === 0)
  const copies = "queue_message where payload like '%Marker Lane%'"
  expect(await count(copies)).toBe(1)

  const { warnings } = await createAdmin(db.hf).run(
    { action: 'data.erase', filter: { workId: 'o7' } },
    { actor: 'ann' },
  )
  expect({ copies: await count(copies), warnings }).toEqual({
    copies: 0,
    warnings: [expect.stringContaining('holdfast erase --work-id o7')],
  })
})

it('reports its health and metrics, accepts two tokens, and reveals neither', async () => {
  await using db = await freshHoldfast('postgres')
  await using echo = await listen(
    createServer(({ headers }, response) => {
      const error = { code: 'DENIED', message: `unknown ${headers.authorization}` }
      response.writeHead(401).end(JSON.stringify({ error }))
    }),
  )
  const tokens = ['the old token: hunter2', 'the new token: hunter2']
  const { client, log } = await serve({
    store: db.url,
    databases: ['sqlite:other.db'],
    listen: { port: 0, token: tokens },
    monitor: { port: 0 },
    services: { echo: { url: echo.url, token: 'its own token: hunter2' } },
  })
  for (const token of tokens) expect(await client.call(authenticate, { token })).toEqual({})
  await client.call(startWork, start('denied', 'echo'))
  expect(await client.call(authenticate, { token: 'a third token: hunter2' })).toHaveProperty('unauthorized')
  await until(() => log().includes('unknown Bearer'))
  expect(log()).not.toContain('hunter2')

  const get = (path: string) => fetch(`http://${/metrics on (\S+)/.exec(log())?.[1]}${path}`)
  const [status, metrics] = [
    async () => (await get('/health')).status,
    async () => (await get('/metrics')).text(),
  ]
  await expect.poll(status).toBe(200)
  await expect.poll(metrics).toContain('holdfast_work{store="store",name="transaction",state="retrying"} 1')
  await expect.poll(metrics).toContain('holdfast_store_up{store="databases[0]"} 1')
  await db.query('alter schema holdfast rename to away')
  await expect.poll(status).toBe(503)
})
