/** An attempt fails after it has started work, published an event or sent a signal, and its retry does so again. */
import { type JobContext, sql } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { advance } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { inThisRun, type StoreKind, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { freshShop, record } from '../messages/shop.ts'
import { ADA, HOUR, refuse, retry } from './shop.ts'

/** One customer appears twice on purpose. */
const CUSTOMERS = ['ada', 'bob', 'bob']

/** `charges` has the idempotency key of each call to the payment provider. */
async function openWorld(kind: StoreKind) {
  const [shop, other] = [await freshShop(kind), await freshShop(kind)]
  const { hf, orders } = shop
  const charges: string[] = []
  const pay = (_: string, { idempotencyKey }: { idempotencyKey: string }) => void charges.push(idempotencyKey)
  const charge = hf.job('charge', pay)
  const unique = hf.job('unique', pay, { uniqueKey: () => crypto.randomUUID() })
  const elsewhere = other.hf.job('charge', pay)
  const bills = orders.consumer('bills', { placed: (_tx, { id }, event) => pay(id, event) })
  const till = hf.saga('till', async (s) => {
    for (;;) await s.receive('pay').then(() => s.step('pay', (step) => pay('', step)))
  })
  const { signal } = await till.start(hf, undefined)
  const each = (call: (customer: string) => Promise<unknown>) => async () => {
    for (const customer of CUSTOMERS) await call(customer)
  }
  const calls = {
    start: each((customer) => charge.start(hf, customer)),
    'concurrent starts': () => Promise.all(CUSTOMERS.map((customer) => charge.start(hf, customer))),
    startMany: () =>
      charge.startMany(
        hf,
        CUSTOMERS.map((input) => ({ input })),
      ),
    'a start with a unique key': each((customer) => unique.start(hf, customer)),
    'a start in another store': each((customer) => elsewhere.start(other.hf, customer)),
    publish: each((id) => orders.publish(hf, 'placed', { id, n: 1 })),
    signal: each((customer) => signal('pay', customer)),
  }
  async function drain(work: Parameters<typeof hf.worker>[0], alwaysReplay = false) {
    await hf.worker([...work, charge, unique, bills, till], { alwaysReplay }).drain()
    await other.hf.worker([elsewhere]).drain()
  }
  return { ...shop, other, charges, charge, elsewhere, calls, drain }
}

type World = Awaited<ReturnType<typeof openWorld>>

const failsOnce =
  (call: () => Promise<unknown>) =>
  async ({ attempt }: { attempt: number }) => {
    await call()
    if (attempt === 1) throw new Error('503')
  }

const CALLERS = {
  'a step': ({ hf }, call) => hf.saga('caller', (s) => s.step('bill', failsOnce(call), { retry: retry(2) })),
  'a compensation': ({ hf }, call) =>
    hf.saga('caller', (s) =>
      s.step('bill', () => refuse(), { compensate: failsOnce(call), compensateRetry: retry(2) }),
    ),
  onFailure: ({ hf }, call) =>
    hf.job('caller', () => refuse(), { onFailure: (_, context) => failsOnce(call)(context) }),
} satisfies Record<string, (world: World, call: () => Promise<unknown>) => unknown>

describe.each(inThisRun(storeKinds))('a retried attempt on %s', (kind) => {
  /** Runs a job whose attempts are these functions. Each but the last then fails. */
  async function attempt(world: World, ...attempts: ((context: JobContext) => Promise<unknown>)[]) {
    async function work(_: unknown, context: JobContext) {
      await attempts[context.attempt - 1]?.(context)
      if (context.attempt < attempts.length) throw new Error('503')
    }
    const job = world.hf.job('caller', work, { retry: retry(attempts.length) })
    const handle = await job.start(world.hf, undefined)
    await world.drain([job])
    await handle.result()
  }

  it.for([
    'start',
    'concurrent starts',
    'startMany',
    'a start with a unique key',
    'a start in another store',
    'publish',
    'signal',
  ] as const)('of a job does not repeat %s, and keeps equal calls apart', async (name) => {
    const world = await openWorld(kind)
    await attempt(world, world.calls[name], world.calls[name])
    expect([world.charges.length, new Set(world.charges).size]).toEqual([3, 3])
  })

  it.for(Object.entries(CALLERS))('of %s repeats neither its starts nor its events', async ([, define]) => {
    const world = await openWorld(kind)
    const caller = define(world, () => world.calls.start().then(world.calls.publish))
    await caller.start(world.hf, undefined)
    await world.drain([caller])
    expect([world.charges.length, new Set(world.charges).size]).toEqual([6, 6])
  })

  it('of a handler does not repeat its starts in another store', async () => {
    const world = await openWorld(kind)
    const forward = failsOnce(world.calls['a start in another store'])
    const consumer = world.orders.consumer('forward', { cancelled: (_tx, _data, event) => forward(event) })
    await world.orders.publish(world.hf, 'cancelled', { id: 'a', n: 1 })
    await world.drain([consumer])
    expect(world.charges).toHaveLength(3)
  })

  it('repeats nothing under alwaysReplay', async () => {
    const world = await openWorld(kind)
    const job = world.hf.job('caller', () => world.calls.start().then(world.calls.publish))
    const handle = await job.start(world.hf, undefined)
    await world.drain([job], true)
    expect([await handle.state(), new Set(world.charges).size]).toEqual(['completed', 6])
  })

  it('starts only the new items of a list that has changed', async () => {
    const world = await openWorld(kind)
    const bill =
      (...customers: string[]) =>
      () =>
        Promise.all(customers.map((one) => world.charge.start(world.hf, one)))
    await attempt(world, bill('ada', 'bob'), bill('eve', 'bob', 'ada'))
    expect(world.charges).toHaveLength(3)
  })

  it('is not confused by a start that was rolled back, or that hf.once skips', async () => {
    const world = await openWorld(kind)
    const { hf, charge } = world
    const start = () => charge.start(hf, 'ada')
    const rolledBack = () =>
      hf.transaction((tx) => charge.start(tx, 'ada').then(() => refuse())).catch(() => {})
    const once = () => hf.once({ idempotencyKey: 'a' }, (tx) => charge.start(tx, 'ada').then(() => {}))
    await attempt(
      world,
      () => rolledBack().then(start).then(once),
      () => once().then(start).then(start),
    )
    expect(new Set(world.charges).size).toBe(3)
  })

  it('gives equal starts in two stores, and those of two jobs, their own keys', async () => {
    const world = await openWorld(kind)
    const job = world.hf.job('caller', () =>
      world.calls.start().then(world.calls['a start in another store']),
    )
    await job.startMany(world.hf, [{ input: undefined }, { input: undefined }])
    await world.drain([job])
    expect(new Set(world.charges).size).toBe(12)
  })

  it('repeats the starts and events of a transaction that it commits again, which may have other writes', async () => {
    const world = await openWorld(kind)
    const { hf, orders, charge } = world
    const pay = (order: string) => () =>
      hf.transaction(async (tx) => {
        await record(tx, order)
        await charge.start(tx, 'ada')
        await orders.publish(tx, 'placed', { id: 'ada', n: 1 })
      })
    await attempt(world, pay('first'), pay('second'))
    expect([await world.effects(), new Set(world.charges).size]).toEqual([['first', 'second'], 4])
  })

  it('starts work anew that an earlier attempt has cancelled, but only once', async () => {
    const world = await openWorld(kind)
    const log: string[] = []
    const hold = world.hf.saga('hold', async (s) => {
      await s.step('hold', () => void log.push('hold'), { compensate: () => void log.push('release') })
      await s.receive('paid')
    })
    await world.hf.worker([hold]).start()
    const start = () => hold.start(world.hf, undefined)
    const withdraw = async () => {
      const handle = await start()
      await until(() => log.length === 1)
      await handle.cancel()
    }
    await attempt(world, withdraw, start, start)
    await until(() => log.length === 3)
    const holds = (await createAdmin(world.hf).work())?.items.filter(({ name }) => name === 'hold')
    expect([log.toSorted(), holds?.length]).toEqual([['hold', 'hold', 'release'], 2])
  })

  it('repeats no start when an operator retries the job after a week', async () => {
    const world = await openWorld(kind)
    let isDown = true
    const job = world.hf.job('caller', () => world.calls.start().then(() => (isDown ? refuse() : undefined)))
    const worker = world.hf.worker([job, world.charge])
    const handle = await job.start(world.hf, undefined)
    await worker.drain()
    await advance(worker, 7 * 24 * HOUR)
    isDown = false
    await createAdmin(world.hf).run(
      { action: 'work.retry', filter: { ids: [handle.id] }, acceptRepeats: ['run'] },
      ADA,
    )
    await worker.drain()
    expect([await handle.state(), world.charges.length]).toEqual(['completed', 3])
  })

  describe('that awaits another job', () => {
    it.for(['run', 'start'])('gets a fresh answer from %s, under the same idempotency key', async (how) => {
      const { hf, effects } = await freshShop(kind)
      const keys: string[] = []
      const status = hf.job('status', async (_, { idempotencyKey, transaction }) => {
        await transaction('ask', (tx) => tx.execute(sql`insert into effect (what) values ('asked')`))
        if (keys.push(idempotencyKey) === 3) return 'ready'
        return how === 'run' ? undefined : 'pending'
      })
      const ask = () =>
        how === 'run' ? status.run(undefined) : status.start(hf, undefined).then((handle) => handle.result())
      async function poll() {
        if ((await ask()) !== 'ready') throw new Error('not yet')
      }
      const job = hf.job('poll', poll, { retry: retry(3) })
      const handle = await job.start(hf, undefined)
      await hf.worker([job, status]).drain()
      expect([await handle.state(), new Set(keys).size, await effects()]).toEqual(['completed', 1, ['asked']])
    })

    it('does not repeat the jobs that it has started and that return nothing', async () => {
      const world = await openWorld(kind)
      const bill = async () => Promise.all((await world.calls.startMany()).map((handle) => handle.result()))
      await attempt(world, bill, bill)
      expect(world.charges).toHaveLength(3)
    })

    it('runs a failed job again under the same idempotency key', async () => {
      const { hf } = await freshShop(kind)
      const keys: string[] = []
      const pay = hf.job('pay', (_, { idempotencyKey }) =>
        keys.push(idempotencyKey) < 3 ? refuse() : undefined,
      )
      const job = hf.job('order', () => pay.run().catch(() => Promise.reject(new Error('503'))), {
        retry: retry(3),
      })
      const handle = await job.start(hf, undefined)
      await hf.worker([job, pay]).drain()
      expect([await handle.state(), keys.length, new Set(keys).size]).toEqual(['completed', 3, 1])
    })

    it('runs a saga again only if it has failed', async () => {
      const { hf } = await freshShop(kind)
      let bookings = 0
      const book = hf.saga('book', (s) => s.step('book', () => (++bookings === 1 ? refuse() : undefined)))
      async function work(_: unknown, { attempt }: JobContext) {
        await book.run().catch(() => {})
        if (attempt < 3) throw new Error('503')
      }
      const job = hf.job('trip', work, { retry: retry(3) })
      await job.start(hf, undefined)
      await hf.worker([job, book]).drain()
      expect(bookings).toBe(2)
    })
  })
})
