import { createServer } from 'node:http'
import { createAdmin } from 'holdfast/admin'
import { expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { until } from '#support/wait'
import { authenticate, readSaga, startSaga } from '../../src/primitives/thrift/idl.ts'
import { listen } from '../workflows/participant/listen.ts'
import { serve } from './serving.ts'

const start = (id: string, service: string) => ({
  name: 'transaction',
  id,
  inputJson: JSON.stringify({ steps: [{ service, action: 'a' }] }),
})

it('runs other transactions while a service hangs with more calls than the runner has slots', async () => {
  await using db = await freshHoldfast('postgres')
  let hanging = 0
  await using mail = await listen(createServer(() => void hanging++))
  await using accounts = await listen(createServer((_, response) => response.end('{"result":null}')))
  const services = { mail: { url: mail.url, timeoutMs: 600_000 }, accounts: { url: accounts.url } }
  const { client } = await serve({ store: db.url, services })
  for (let n = 0; n < 350; n++) await client.call(startSaga, start(`mail ${n}`, 'mail'))
  await until(() => hanging >= 100)
  await client.call(startSaga, start('payment', 'accounts'))
  const { success } = await client.call(readSaga, { id: 'payment', waitTimeoutMs: 60_000 })
  expect([success?.state, hanging]).toEqual(['completed', 100])
})

it('erases the results of a transaction also from the event at its end, and names its services', async () => {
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
  await client.call(startSaga, { name: 'transaction', id: 'o7', inputJson })
  const count = async (rows: string) => (await db.query(`select from holdfast.holdfast_${rows}`)).length
  await until(async () => events === 1 && (await count('queue_pending')) === 0)
  const copies = "queue_message where payload like '%Marker Lane%'"
  expect(await count(copies)).toBe(1)

  const { warnings } = await createAdmin(db.hf).run(
    { action: 'data.erase', filter: { sagaId: 'o7' } },
    { actor: 'ann' },
  )
  expect({ copies: await count(copies), warnings }).toEqual({
    copies: 0,
    warnings: [expect.stringContaining('holdfast erase --saga-id o7')],
  })
})

it('reports its health and metrics, accepts two tokens, and shows none', async () => {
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
  await client.call(startSaga, start('denied', 'echo'))
  expect(await client.call(authenticate, { token: 'a third token: hunter2' })).toHaveProperty('unauthorized')
  await until(() => log().includes('unknown Bearer'))
  expect(log()).not.toContain('hunter2')

  const get = (path: string) => fetch(`http://${/metrics on (\S+)/.exec(log())?.[1]}${path}`)
  const [status, metrics] = [
    async () => (await get('/health')).status,
    async () => (await get('/metrics')).text(),
  ]
  await expect.poll(status).toBe(200)
  await expect.poll(metrics).toContain('holdfast_sagas{store="store",saga="transaction",state="running"} 1')
  await expect.poll(metrics).toContain('holdfast_store_up{store="databases[0]"} 1')
  await db.query('alter schema holdfast rename to away')
  await expect.poll(status).toBe(503)
})
