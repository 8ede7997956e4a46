/**
 * Incidents in Chromium. Each starts on the first page, reads the cause, and ends with the work done.
 * @module-tag slow
 */
import { randomUUID } from 'node:crypto'
import { createServer } from 'node:http'
import { outside } from 'holdfast'
import { createStudio } from 'holdfast/admin'
import { createLocks } from 'holdfast/lock'
import { rabbitmqBroker } from 'holdfast/rabbitmq'
import pg from 'pg'
import type { Browser } from 'playwright-core'
import { Connection } from 'rabbitmq-client'
import { beforeAll, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { describeWith, rabbitmqServer } from '#support/servers'
import { freshShop, record } from '../api/messages/shop.ts'
import { launchChromium } from './chromium.ts'
import { listen } from './http.ts'

const ONCE = { retry: { maxAttempts: 1 } }
let browser: Browser

beforeAll(async () => {
  browser = await launchChromium()
  return () => browser.close()
})

async function openStudio({ hf }: Awaited<ReturnType<typeof freshShop>>) {
  const server = await listen(createStudio(hf, { authorize: () => 'ada' }))
  const page = await browser.newPage({ viewport: { width: 1360, height: 900 } })
  const problems: string[] = []
  page.setDefaultTimeout(90_000)
  page.on('pageerror', (error) => problems.push(error.message))
  onTestFinished(async () => {
    await page.close()
    server[Symbol.dispose]()
    expect(problems).toEqual([])
  })
  await page.goto(server.url)
  const press = (name: string) => page.getByRole('button', { name, exact: true }).click()
  const see = (text: string | RegExp) => page.getByText(text).first().waitFor()
  return {
    page,
    see,
    follow: (name: string | RegExp) => page.getByRole('main').getByRole('link', { name }).first().click(),
    async act(button: string, confirmation: string) {
      await press(button)
      await page
        .getByRole('dialog')
        .getByText(/^In database ".*schema "holdfast"$/)
        .waitFor()
      await press(confirmation)
      await see('Finished:')
    },
  }
}

/** A provider whose port is closed until `start`. */
async function provider() {
  const probe = await listen(() => {})
  probe[Symbol.dispose]()
  const received: string[] = []
  const server = createServer(({ url = '' }, response) => response.end(String(received.push(url))))
  onTestFinished(() => void server.close().closeAllConnections())
  return {
    received,
    call: async (path: string) => (await fetch(`${probe.url}/${path}`)).text(),
    start: () => server.listen(Number(new URL(probe.url).port), '127.0.0.1'),
  }
}

it('the studio shows and retries a saga that is stuck because a provider was down after the pivot', async () => {
  const [shop, carrier] = [await freshShop('postgres'), await provider()]
  const order = shop.hf.saga('order', async (s) => {
    const forward = await s.pivot('charge', () => 'charged')
    await forward.step('ship', () => carrier.call('ship'), ONCE)
  })
  await shop.hf.worker([order]).start()
  await order.start(shop.hf, undefined, { id: 'order-1' })
  const { see, act } = await openStudio(shop)
  await see(/Step "ship" failed: connect ECONNREFUSED/)
  carrier.start()
  await act('Retry all', 'Retry 1 saga')
  await expect.poll(() => order.get('order-1').state()).toBe('completed')
  expect(carrier.received).toEqual(['/ship'])
})

it('the studio shows why a refund keeps failing while its saga is still retrying it', async () => {
  const [shop, bank] = [await freshShop('postgres'), await provider()]
  const order = shop.hf.saga('order', async (s) => {
    await s.step('charge', () => 'charged', { compensate: () => bank.call('refund') })
    throw new Error('sold out')
  })
  await shop.hf.worker([order]).start()
  await order.start(shop.hf, undefined, { id: 'order-1' })
  const { see, follow } = await openStudio(shop)
  const cause = /The compensation of step "charge" failed: connect ECONNREFUSED/
  await see(cause)
  await follow('saga "order"')
  await see('The saga retries automatically')
  await see(cause)
  bank.start()
  await expect.poll(() => order.get('order-1').state()).toBe('failed')
  expect(bank.received).toEqual(['/refund'])
})

it('the studio shows that a renamed column has caused dead letters, and retries them', async () => {
  const shop = await freshShop('postgres')
  const { hf, orders } = shop
  await hf.transaction((tx) => tx.execute('alter table effect rename what to which'))
  await hf.transaction(async (tx) => {
    for (const id of 'abc') await orders.publish(tx, 'placed', { id, n: 1 })
  })
  const worker = hf.worker([orders.consumer('kitchen', { placed: (tx, { id }) => record(tx, id) }, ONCE)])
  await worker.drain()
  await worker.start()
  const { see, act } = await openStudio(shop)
  await see('Column "what" of relation "effect" does not exist (42703)')
  await hf.transaction((tx) => tx.execute('alter table effect rename which to what'))
  await act('Retry all', 'Retry 3 dead letters')
  await see('3 requested')
  await expect.poll(async () => (await shop.effects()).sort()).toEqual(['a', 'b', 'c'])
})

it('the studio shows an invalid message that blocks its key, and moves it to the dead letters', async () => {
  const shop = await freshShop('postgres')
  const { hf, orders } = shop
  const Positive = z.object({ n: z.number().positive() })
  await hf
    .worker([orders.consumer('kitchen', { placed: (tx, order) => record(tx, `${Positive.parse(order).n}`) })])
    .start()
  await hf.transaction(async (tx) => {
    for (const n of [-1, 2]) await orders.publish(tx, 'placed', { id: 'order-7', n })
  })
  const { see, follow, act } = await openStudio(shop)
  await see(/ZodError: \$\.n: Too small/)
  await follow('order-7')
  await act('Move to dead letters', 'Move 1 message to dead letters')
  await expect.poll(shop.effects).toEqual(['2'])
})

it('the studio shows why 300 sagas have run out of attempts, and retries them all', async () => {
  const [shop, mailer] = [await freshShop('postgres'), await provider()]
  const job = shop.hf.saga('send-mail', (s, i: number) => s.step('send', () => mailer.call(`${i}`), ONCE))
  await shop.hf.transaction(async (tx) => {
    for (let i = 0; i < 300; i++) await job.start(tx, i)
  })
  const worker = shop.hf.worker([job])
  await worker.drain({ timeoutMs: 120_000 })
  await worker.start()
  const { page, see, act } = await openStudio(shop)
  await see(/^Connect ECONNREFUSED/)
  await see('Failed attempts up to 300')
  await expect.poll(() => page.locator('.plot canvas').count()).toBe(4)
  mailer.start()
  await act('Retry all', 'Retry 300 sagas')
  await expect.poll(() => new Set(mailer.received).size).toBe(300)
  expect(mailer.received).toHaveLength(300)
})

it('the studio shows an idle session whose row lock blocks a handler, and ends that session', async () => {
  const shop = await freshShop('postgres')
  const { hf, orders, url } = shop
  await hf.transaction((tx) => record(tx, 'before'))
  const forgotten = new pg.Client({ connectionString: url, application_name: 'psql' })
  await forgotten.on('error', () => {}).connect()
  await forgotten.query('begin; select * from effect for update')
  await hf
    .worker([orders.consumer('stock', { placed: (tx) => tx.execute("update effect set what = 'after'") })])
    .start()
  await hf.transaction((tx) => orders.publish(tx, 'placed', { id: 'a', n: 1 }))
  const { see, act } = await openStudio(shop)
  await see(/Session \d+ of psql holds a lock that blocks 1 other session/)
  await act('End the session', 'End 1 session')
  await expect.poll(shop.effects).toEqual(['after'])
})

it('the studio finds and releases a hung lock among 12,000 lock names that are no longer in use', async () => {
  const shop = await freshShop('postgres')
  const { hf } = shop
  await hf.transaction((tx) =>
    tx.execute(
      "insert into holdfast.holdfast_lock select 'invoice:' || i, 1, '[]', 0 from generate_series(1, 12000) as i",
    ),
  )
  // The hung holder stands for another process, so its lock must not fence the rest of this test.
  await outside(() => createLocks(hf, { owner: 'hung-import' }).acquire('settlement'))
  const settled = createLocks(hf).withLock(
    'settlement',
    () => hf.transaction((tx) => record(tx, 'settled')),
    { waitTimeoutMs: 120_000 },
  )
  const { see, follow, act } = await openStudio(shop)
  await see('hung-import')
  await follow('settlement')
  await act('Release', 'Release 1 lock')
  await settled
  expect(await shop.effects()).toEqual(['settled'])
})

describeWith(await rabbitmqServer(), 'RabbitMQ', (url) => {
  it('the studio shows a message that no queue receives, and retries it', async () => {
    const broker = () => rabbitmqBroker(() => new Connection(url), { createTopics: true })
    const shop = await freshShop('postgres', { broker })
    const { hf, effects } = shop
    const topic = hf.topic(randomUUID(), { events: { placed: z.string() }, key: String })
    await topic.publish(hf, 'placed', 'ada')
    await hf.worker([]).start()

    const { page, see, act } = await openStudio(shop)
    await page.goto(new URL('#/outbox?state=blocked', page.url()).href)
    await see('The broker rejected the message')
    await act('Retry all failing messages now', 'Retry 1 message now')
    await hf.worker([topic.consumer('kitchen', { placed: record })]).start()
    await expect.poll(effects).toEqual(['ada'])
  })
})
