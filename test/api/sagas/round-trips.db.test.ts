/** With a distant database, each round trip of a worker's transaction delays all of its jobs and sagas. */

import { silentLog } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { holdfast } from 'holdfast/pg'
import type pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import { LONG_TTL_MS } from '#support/leases'
import { freshPool } from '#support/postgres'
import { until } from '#support/wait'

const range = (length: number) => Array.from({ length }, (_, n) => n)
const WORKER = { ttlMs: LONG_TTL_MS }
const ANN = { actor: 'ann' }

/** Opens Holdfast on a pool that counts the round trips of each transaction. */
async function open() {
  const { pool, drop } = await freshPool({}, 'migrated')
  let longest = 0
  pool.on('connect', (client) => {
    let trips = 0
    const { connection } = client as unknown as pg.Client
    connection.prependListener('readyForQuery', ({ status }) => {
      trips += 1
      longest = Math.max(longest, trips)
      if (status === 'I') trips = 0
    })
  })
  const hf = holdfast(pool, { log: silentLog })
  onTestFinished(async () => {
    await hf.close()
    await drop()
  })
  /** Returns the round trips of the longest transaction during `action`. */
  async function mostTripsDuring(action: () => Promise<unknown>): Promise<number> {
    longest = 0
    await action()
    return longest
  }
  return { hf, pool, mostTripsDuring }
}

describe('the children of a saga', () => {
  it('start and end in at most three round trips, and run in the order of their calls', async () => {
    const { hf, pool, mostTripsDuring } = await open()
    const ran: number[] = []
    const invoice = hf.job('invoice', (n: number) => void ran.push(n))
    const billing = hf.saga('billing', (s) => Promise.all(range(100).map((n) => s.child(`${n}`, invoice, n))))
    // Leave gaps in the table for new rows to fill, so that the test cannot pass by relying on physical row
    // order.
    const other = hf.job('other', (_: number) => {})
    await other.startMany(
      hf,
      range(300).map((input) => ({ input })),
    )
    await pool.query('delete from holdfast.holdfast_work where place % 3 = 0')
    await pool.query('vacuum holdfast.holdfast_work')
    await hf.worker([billing, invoice], WORKER).start()
    expect(await mostTripsDuring(() => billing.run(undefined))).toBeLessThanOrEqual(3)
    expect(ran).toEqual(range(100))
  })

  it("start again in at most five round trips after an operator's retry", async () => {
    const { hf, mostTripsDuring } = await open()
    const ran: number[] = []
    const invoice = hf.job('invoice', (n: number) => void ran.push(n))
    const billing = hf.saga('billing', async (s) => {
      const customers = await s.step('list', () => range(30))
      await Promise.all(customers.map((n) => s.child(`${n}`, invoice, n)))
    })
    const handle = await billing.start(hf, undefined)
    await hf.worker([billing, invoice], WORKER).start()
    await handle.result()
    const acceptRepeats = ['list', ...range(30).map((n) => `${n}/run`)]
    const retry = { action: 'work.retry', filter: { ids: [handle.id] }, from: 'list', acceptRepeats } as const
    await createAdmin(hf).run(retry, ANN)
    expect(await mostTripsDuring(() => until(() => ran.length === 60))).toBeLessThanOrEqual(5)
    expect(ran).toEqual([...range(30), ...range(30)])
  })

  it.for(['work.retry', 'work.abandon'] as const)(
    'need the same number of round trips for the action %s, whether there are 2 or 20',
    async (action) => {
      const { hf, mostTripsDuring } = await open()
      const mail = hf.job('mail', () => {})
      const invoice = hf.saga('invoice', async (s) => {
        await s.child('mail', mail, undefined, { compensate: false })
        if (action === 'work.abandon') await s.receive('paid')
        throw new Error('the invoice has a bug')
      })
      const billing = hf.saga('billing', async (s, count: number) => {
        const ends = await Promise.allSettled(range(count).map((n) => s.child(`${n}`, invoice, undefined)))
        for (const end of ends) if (end.status === 'rejected') throw end.reason
      })
      for (const count of [2, 20]) await billing.start(hf, count, { id: `of-${count}` })
      await hf.worker([billing, invoice, mail], WORKER).drain()
      const tripsOf = (id: string) =>
        mostTripsDuring(async () =>
          expect(
            await createAdmin(hf).run({ action, filter: { ids: [id] }, acceptRisk: true }, ANN),
          ).toMatchObject({
            ids: [id],
          }),
        )
      const ofFew = await tripsOf('of-2')
      expect(await tripsOf('of-20')).toBe(ofFew)
    },
  )
})

describe('a claim takes at most four round trips', () => {
  const rate = { limit: 1_000, perMs: 600_000 }
  const busyKey = { key: () => 'acme', concurrencyPerKey: 1 }

  it.for([
    { situation: 'a busy key', count: 10, limits: busyKey },
    { situation: 'a busy key that has a long backlog', count: 250, limits: busyKey },
    { situation: 'a rate', count: 10, limits: { rate } },
    { situation: 'a busy key and both rates', count: 250, limits: { ...busyKey, rate, ratePerKey: rate } },
  ])('with $situation, even for retries and for two kinds', async ({ count, limits }) => {
    const { hf, mostTripsDuring } = await open()
    const begun = { sync: [] as number[], export: [] as number[] }
    let retries = 0
    const jobs = Object.entries(begun).map(([name, inputs]) =>
      hf.job(
        name,
        (n: number, { attempt }) => {
          if (attempt > 1) return void retries++
          inputs.push(n)
          if (n === 1) throw new Error('try again')
        },
        { ...limits, retry: { initialDelayMs: 1, maxDelayMs: 1 } },
      ),
    )
    const items = range(count).map((input) => ({ input }))
    await hf.worker(jobs, WORKER).start()
    for (const job of jobs) await job.startMany(hf, items)
    const hasRun = () => retries === 2 && begun.sync.length >= 10 && begun.export.length >= 10
    expect(await mostTripsDuring(() => until(hasRun))).toBeLessThanOrEqual(4)
    for (const inputs of Object.values(begun)) expect(inputs).toEqual(range(inputs.length))
  })
})

it("reports a worker as waiting while one saga's journal cannot be written, even if other work completes", async () => {
  const { hf, pool } = await open()
  await pool.query(`
    create function fail() returns trigger language plpgsql as $$ begin raise 'the index is corrupt'; end $$;
    create trigger fail before insert on holdfast.holdfast_work_call
      for each row when (new.step = 'charge') execute function fail()`)
  const checkout = hf.saga('checkout', (s) => s.step('charge', () => 'charged'))
  const mail = hf.job('mail', () => {})
  const handle = await checkout.start(hf, undefined)
  const worker = hf.worker([checkout, mail], WORKER)
  await worker.start()
  await expect.poll(() => worker.health().state).toBe('waiting')
  await mail.run(undefined)
  expect(worker.health().state).toBe('waiting')
  await pool.query('drop function fail cascade')
  expect(await handle.result()).toBe('charged')
  await expect.poll(() => worker.health().state).toBe('working')
})
