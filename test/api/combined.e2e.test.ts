/** Combines idempotency keys, events, jobs and sagas. The partner fails the first request with each key. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { sql } from 'holdfast'
import { advance } from 'holdfast/testing'
import { expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { freshHoldfast } from '#support/fresh-holdfast'
import { storeKinds } from '#support/stores'

it.each(storeKinds)('handles a webhook, an approval, a burst and a backfill once on %s', async (kind) => {
  const [keys, accepted] = [new Set<unknown>(), [] as string[]]
  const server = createServer(async (request, response) => {
    const key = request.headers['idempotency-key']
    if (keys.has(key)) accepted.push(`${request.url} ${await text(request)}`)
    response.writeHead(keys.has(key) ? 200 : 503).end()
    keys.add(key)
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  onTestFinished(() => void server.close())
  async function post(path: string, body: unknown, call: { idempotencyKey: string; signal: AbortSignal }) {
    const response = await fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}${path}`, {
      method: 'POST',
      headers: { 'idempotency-key': call.idempotencyKey },
      body: JSON.stringify(body),
      signal: call.signal,
    })
    if (!response.ok) throw new Error(`status ${response.status}`)
  }

  await using fresh = await freshHoldfast(kind)
  const { hf } = fresh
  const orders = hf.topic('orders', { events: { paid: z.object({ id: z.string() }) }, key: ({ id }) => id })
  const receive = (event: { id: string; order: { id: string } }) =>
    hf.once({ scope: 'payments', idempotencyKey: event.id }, (tx) => orders.publish(tx, 'paid', event.order))
  const notify = hf.job('notify', (order: { id: string }, job) => post('/paid', order, job))
  const partner = orders.consumer('partner', { paid: (tx, order) => notify.start(tx, order) })
  const refund = hf.saga('refund', async (s, order: string) => {
    const isApproved = await s.race('approval', {
      decided: (branch) => branch.receive('decision'),
      expired: (branch) => branch.sleep('deadline', 3 * 86_400_000),
    })
    if (isApproved) await s.step('pay', (step) => post('/refunds', order, step))
  })
  const decide = (id: string, isApproved: boolean) => refund.get(id).signal('decision', isApproved)
  const index = hf.job(
    'index',
    (page: { tenant: string; id: string; version: number }, job) => post('/index', page, job),
    { debounce: { key: (page) => `${page.tenant}/${page.id}`, periodMs: 60_000, maxDelayMs: 600_000 } },
  )
  const invoices = orders.consumer('invoices', {
    paid: (tx, { id }) => tx.execute(sql`insert into invoices values (${id}) on conflict do nothing`),
  })
  const backfill = () =>
    hf.transaction((tx) =>
      tx.execute('insert into invoices select id from orders where is_paid on conflict do nothing'),
    )
  const worker = hf.worker([notify, partner, refund, index])
  async function calls(): Promise<string[]> {
    await advance(worker, 120_000)
    return accepted.splice(0)
  }

  await Promise.all([1, 2].map(() => receive({ id: 'event-1', order: { id: 'new' } })))
  expect(await calls()).toEqual(['/paid {"id":"new"}'])

  for (const id of ['yes', 'no']) await refund.start(hf, id, { id })
  expect(await calls()).toEqual([])
  for (const id of ['yes', 'no']) await decide(id, id === 'yes')
  expect(await calls()).toEqual(['/refunds "yes"'])

  for (const version of [1, 2, 3]) await index.start(hf, { tenant: 't', id: 'home', version })
  expect(await calls()).toEqual(['/index {"tenant":"t","id":"home","version":3}'])

  await fresh.query('create table invoices (id text primary key)')
  await fresh.query("create table orders as select 'old' as id, true as is_paid union select 'new', true")
  await hf.worker([invoices]).drain()
  expect(await fresh.query('select id from invoices')).toEqual([{ id: 'new' }])
  await backfill()
  expect(await fresh.query('select id from invoices order by id')).toEqual([{ id: 'new' }, { id: 'old' }])
})
