/** What operators see of failures, and how they run the work again. Uses only the public API. */

import { drizzle } from 'drizzle-orm/node-postgres'
import { pgTable, text } from 'drizzle-orm/pg-core'
import { HoldfastError, type SagaContext, silentLog } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { holdfast as onDrizzle } from 'holdfast/drizzle'
import pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { freshShop, Order, record } from '../api/messages/shop.ts'
import { holdfast } from '../cli/run.ts'
import { listen } from '../studio/http.ts'
import { ANN, exactly } from './scene.ts'

const ONCE = { retry: { maxAttempts: 1 } }

async function closedUrl(): Promise<string> {
  using server = await listen(() => {})
  return server.url
}

function recordingLog() {
  const lines: string[] = []
  const warn = (...line: unknown[]) => void lines.push(JSON.stringify(line))
  return { lines, log: { ...silentLog, warn, error: warn } }
}

describe.each(inThisRun(storeKinds))('failed work on %s', (kind) => {
  it('is logged and shown with its root cause, and a bulk retry runs each item once more', async () => {
    const { lines, log } = recordingLog()
    const { hf, url } = await freshShop(kind, { log })
    let provider: string | undefined = await closedUrl()
    const [sent, keys]: [number[], Set<string>] = [[], new Set()]
    const job = hf.saga('send-mail', (s, i: number) =>
      s.step(
        'send',
        async ({ idempotencyKey: key }) => {
          if (i === 0) throw new HoldfastError('STEP_REFUSED', { reason: 'unsubscribed' })
          keys.add(key)
          if (provider !== undefined) await fetch(provider)
          sent.push(i)
        },
        ONCE,
      ),
    )
    const [worker, admin] = [hf.worker([job]), createAdmin(hf)]
    for (let i = 0; i <= 5; i++) await job.start(hf, i, { id: `mail-${i}` })
    await worker.drain()

    const groups = (await admin.overview()).failures?.groups ?? []
    const reason = expect.stringMatching(/^connect ECONNREFUSED 127/)
    expect(groups).toMatchObject([{ kind: 'work', name: 'send-mail', count: exactly(5), reason }])
    // Each saga logs the failure of its step, and then its own.
    expect(lines.map((line) => line.includes('ECONNREFUSED'))).toEqual(Array(2 * 5).fill(true))
    expect((await admin.workItem('mail-1'))?.error?.causes[0]).toMatchObject({ code: 'ECONNREFUSED' })
    expect((await admin.history())?.minutes).toMatchObject([{ handled: 0, failed: 6 }])
    const status = await holdfast(['status', '--max-dead', '0', '--store', url])
    expect([status.code, status.out]).toEqual([1, expect.stringContaining('FAILED: 5 sagas of "send-mail"')])

    provider = undefined
    const retry = ['retry', '--cause', groups[0]?.cause as string, '--store', url]
    expect((await holdfast(retry)).out).toBe('requested a retry of 5 sagas\n')
    await worker.drain()
    expect([sent.sort(), keys.size]).toEqual([[1, 2, 3, 4, 5], 5])
    expect(await job.get('mail-1').state()).toBe('completed')
    expect((await holdfast(retry)).out).toMatch(/^nothing was changed/)
    expect((await admin.run({ action: 'work.retry', filter: { all: true } }, ANN)).ids).toEqual([])
  })

  it.each(['s.all', 'Promise.all'])(
    'is retried only if the operator accepts repeating the calls in %s that followed a compensated child saga',
    async (form) => {
      const { hf, effects } = await freshShop(kind)
      let isDown = true
      const reserve = hf.saga('reserve', (s) =>
        s.transaction('reserve', (tx) => record(tx, 'reserve'), {
          compensate: (tx) => record(tx, 'release'),
        }),
      )
      const mail = (s: SagaContext<Parameters<typeof record>[0]>) =>
        s.transaction('mail', (tx) => record(tx, 'mail'))
      const charge = (s: SagaContext) =>
        s.step(
          'charge',
          async () => {
            await expect.poll(effects).toContain('mail')
            if (isDown) throw new Error('down')
          },
          ONCE,
        )
      const order = hf.saga('order', async (s) => {
        await s.child('stock', reserve, undefined)
        await (form === 's.all' ? s.all('both', { charge, mail }) : Promise.all([charge(s), mail(s)]))
        return s.receive('approved')
      })
      const worker = hf.worker([order, reserve])
      await order.start(hf, undefined, { id: 'o' })
      await order.get('o').signal('approved', 'yes')
      await worker.drain()
      isDown = false
      const [admin, retry] = [createAdmin(hf), { action: 'work.retry', filter: { ids: ['o'] } } as const]
      const acceptRepeats = ['charge', 'mail'].map((step) =>
        form === 's.all' ? `both/${step}/${step}` : step,
      )
      expect(await admin.run(retry, ANN)).toMatchObject({ ids: [], skipped: [{ repeats: acceptRepeats }] })
      expect((await admin.run({ ...retry, acceptRepeats }, ANN)).ids).toEqual(['o'])
      await worker.drain()
      expect(await order.get('o').result()).toBe('yes')
      expect(await effects()).toEqual(['reserve', 'mail', 'release', 'reserve', 'mail'])
    },
  )
})

it('groups two different database errors separately, and shows the column', async () => {
  const { hf, orders } = await freshShop('postgres')
  const consumer = orders.consumer(
    'invoices',
    {
      placed: (tx, { n }) =>
        tx.execute(n % 2 ? 'insert into effect (tax_rate) values (19)' : `select 'n${n}'::int`),
    },
    ONCE,
  )
  await hf.transaction(async (tx) => {
    for (let n = 0; n < 5; n++) await orders.publish(tx, 'placed', { id: `o${n}`, n })
  })
  await hf.worker([consumer]).drain()
  expect((await createAdmin(hf).failures())?.groups).toMatchObject([
    { count: exactly(3), reason: expect.stringContaining('22P02') },
    { count: exactly(2), reason: 'column "tax_rate" of relation "effect" does not exist (42703)' },
  ])
})

it("groups violations of the same constraint, and neither stores nor logs Drizzle's parameters", async () => {
  const { url } = await freshShop('postgres')
  const pool = new pg.Pool({ connectionString: url })
  const { lines, log } = recordingLog()
  const hf = onDrizzle(drizzle(pool), { log })
  onTestFinished(() => hf.close().then(() => pool.end()))
  await pool.query('create table contacts (email text, tenant text not null)')
  const contacts = pgTable('contacts', { email: text('email') })
  const users = hf.topic('users', { events: { added: Order }, key: ({ id }) => id })
  const consumer = users.consumer(
    'crm',
    { added: (tx, { id }) => tx.insert(contacts).values({ email: `${id}@example.com` }) },
    ONCE,
  )
  await hf.transaction(async (tx) => {
    for (const id of 'abcdefghijkl') await users.publish(tx, 'added', { id, n: 0 })
  })
  await hf.worker([consumer]).drain()
  const admin = createAdmin(hf)
  expect((await admin.failures())?.groups).toMatchObject([
    { count: exactly(12), reason: expect.stringContaining('"tenant"') },
  ])
  expect((await admin.deadLetters({ filter: { search: 'not-null' } }))?.total).toEqual(exactly(12))
  const { rows } = await pool.query('select reason, error from holdfast.holdfast_dead_letter')
  expect(JSON.stringify([rows, lines])).not.toContain('@example.com')
  const hidden = createAdmin(hf, { redact: () => undefined })
  expect((await hidden.failures())?.groups[0]?.reason).toBe('the message is hidden (23502)')
  expect((await hidden.deadLetters({ filter: { search: 'not-null' } }))?.items).toEqual([])
})

it("sends the credentials in a step's URL as a header, and keeps them out of logs and saga details", async () => {
  const { lines, log } = recordingLog()
  const { hf } = await freshShop('sqlite', { log })
  const logins = new Set<string | undefined>()
  using server = await listen((request, response) => {
    logins.add(request.headers.authorization)
    response.writeHead(500).end()
  })
  const url = server.url.replace('//', '//shop:hunter2@')
  const job = hf.saga('pay', (s) =>
    s.http('charge', { url, input: {}, compensate: false, ...ONCE, compensateRetry: ONCE.retry }),
  )
  await job.start(hf, undefined, { id: 'p' })
  await hf.worker([job]).drain()
  expect([...logins]).toEqual([`Basic ${btoa('shop:hunter2')}`])
  expect(JSON.stringify([await createAdmin(hf).workItem('p'), lines])).not.toContain('hunter2')
})

it.each([
  [['postgres://app:hunter2@db/shop']],
  [['status', 'postgres://app:hunter2@db/shop']],
  [['status', '--store', 'sqlite:x', '--max-lag', 'postgres:/app:hunter2@db']],
])('prints no password for the mistyped command %j', async (argv) => {
  const { code, out, err } = await holdfast([...argv, '--json', '--verbose'])
  expect([code, (out + err).includes('hunter2')]).toEqual([64, false])
})

it.each(storeKinds)('counts a compensation that keeps failing as retrying, on %s', async (kind) => {
  const { hf } = await freshShop(kind)
  const retry = { initialDelayMs: 3_600_000, maxDelayMs: 3_600_000 }
  const checkout = hf.saga('checkout', async (s) => {
    await s.step('charge', () => {}, { compensate: () => Promise.reject(new Error('503')), retry })
    throw new Error('sold out')
  })
  await checkout.start(hf, undefined)
  await hf.worker([checkout]).start()
  await expect
    .poll(async () => (await createAdmin(hf).overview()).failing)
    .toMatchObject({ retrying: { value: 1 }, compensating: { value: 1 }, stuck: { value: 0 } })
})
