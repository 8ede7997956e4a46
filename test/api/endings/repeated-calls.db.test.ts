/** An attempt starts work, publishes an event or sends a signal, and might fail afterwards. */
import { type JobContext, outside, silentLog } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { advance } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { inThisRun, type StoreKind, storeKinds } from '#support/stores'
import { freshShop, record } from '../messages/shop.ts'
import { ADA, HOUR, refuse, retry } from './shop.ts'

/** One customer appears twice on purpose. */
const CUSTOMERS = ['ada', 'bob', 'bob']
const AMBIGUOUS = /named transaction.*\{ id \}.*hf\.transaction.*outside\(/

/** `charges` has the idempotency key of each call to the payment provider. The calls pass ids once `world.hasIds` is set. */
async function openWorld(kind: StoreKind) {
  const errors: string[] = []
  const log = {
    ...silentLog,
    error: (_: string, fields: { err?: Error }) => errors.push(String(fields.err?.message)),
  }
  const [shop, other] = [await freshShop(kind, { log }), await freshShop(kind, { log })]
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
  const items = (): [customer: string, { id?: string }][] =>
    CUSTOMERS.map((customer, i) => [customer, world.hasIds ? { id: `item ${i}` } : {}])
  const each = (call: (customer: string, options: { id?: string }) => Promise<unknown>) => async () => {
    for (const item of items()) await call(...item)
  }
  const calls = {
    start: each((customer, id) => charge.start(hf, customer, id)),
    run: each((customer, id) => charge.run(customer, id)),
    'concurrent starts': () => Promise.all(items().map(([customer, id]) => charge.start(hf, customer, id))),
    startMany: () =>
      charge.startMany(
        hf,
        items().map(([input, id]) => ({ input, ...id })),
      ),
    'a start with a unique key': each((customer, id) => unique.start(hf, customer, id)),
    'a start in another store': each((customer, id) => elsewhere.start(other.hf, customer, id)),
    publish: each((customer, id) => orders.publish(hf, 'placed', { id: customer, n: 1 }, id)),
    publishMany: () =>
      orders.publishMany(
        hf,
        items().map(([customer, id]) => ({ type: 'placed', data: { id: customer, n: 1 }, ...id })),
      ),
    signal: each((customer, id) => signal('pay', customer, id)),
  }
  async function drain(work: Parameters<typeof hf.worker>[0], alwaysReplay = false) {
    await hf.worker([...work, charge, unique, bills, till], { alwaysReplay }).drain()
    await other.hf.worker([elsewhere]).drain()
  }
  const retryByHand = (id: string) =>
    createAdmin(hf).run({ action: 'work.retry', filter: { ids: [id] } }, ADA)
  const world = {
    ...shop,
    other,
    errors,
    charges,
    charge,
    elsewhere,
    calls,
    drain,
    retryByHand,
    hasIds: false,
  }
  return world
}

type World = Awaited<ReturnType<typeof openWorld>>

/** Fails after the first call that has succeeded. */
function failsOnce(call: () => Promise<unknown>) {
  let hasFailed = false
  return async () => {
    await call()
    if (hasFailed) return
    hasFailed = true
    throw new Error('503')
  }
}

const undo =
  ({ charges }: World) =>
  () =>
    void charges.push('undone')

/** Each has the state in which it ends. None may run `undo`. */
const CALLERS = {
  'a job': [
    'completed',
    (world, call) => world.hf.job('caller', call, { retry: retry(3), onFailure: undo(world) }),
  ],
  'a step': [
    'completed',
    (world, call) =>
      world.hf.saga('caller', (s) => s.step('bill', call, { retry: retry(3), compensate: undo(world) })),
  ],
  'a pivot': [
    'completed',
    ({ hf }, call) => hf.saga('caller', async (s) => void (await s.pivot('bill', call, { retry: retry(3) }))),
  ],
  'a compensation': [
    'failed',
    ({ hf }, call) =>
      hf.saga('caller', (s) =>
        s.step('bill', () => refuse(), { compensate: call, compensateRetry: retry(3) }),
      ),
  ],
  onFailure: ['failed', ({ hf }, call) => hf.job('caller', () => refuse(), { onFailure: call })],
} satisfies Record<string, [string, (world: World, call: () => Promise<void>) => unknown]>

describe.each(inThisRun(storeKinds))('a call without tx in an attempt on %s', (kind) => {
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

  /** The caller must become stuck without any effect, and have each effect once after a deploy has added ids. */
  async function repair(world: World, name: keyof typeof CALLERS, call: () => Promise<unknown>) {
    const [state, define] = CALLERS[name]
    const caller = define(world, failsOnce(call))
    const handle = await caller.start(world.hf, undefined)
    await world.drain([caller])
    expect([await handle.state(), world.charges]).toEqual(['stuck', []])
    expect(world.errors[0]).toMatch(AMBIGUOUS)
    await expect(handle.result()).rejects.toThrow(AMBIGUOUS)

    world.hasIds = true
    await world.retryByHand(handle.id)
    await world.drain([caller])
    expect([await handle.state(), world.charges.length, new Set(world.charges).size]).toEqual([state, 3, 3])
  }

  it.for([
    'start',
    'run',
    'concurrent starts',
    'startMany',
    'a start with a unique key',
    'a start in another store',
    'publish',
    'publishMany',
    'signal',
  ] as const)('makes a job stuck at %s without an id, and takes effect once with one', async (name) => {
    const world = await openWorld(kind)
    await repair(world, 'a job', world.calls[name])
  })

  it.for(Object.keys(CALLERS) as (keyof typeof CALLERS)[])(
    'makes %s stuck even if it catches the error',
    async (name) => {
      const world = await openWorld(kind)
      await repair(world, name, () => world.calls.start().catch(() => {}))
    },
  )

  it('makes a job stuck that wraps the error, or does not await the call', async () => {
    const { hf, charge, drain, charges } = await openWorld(kind)
    const jobs = [
      hf.job('wraps', () => charge.start(hf, 'ada').then(undefined, () => refuse())),
      hf.job('forgets', () => void charge.start(hf, 'ada')),
    ]
    const handles = await Promise.all(jobs.map((job) => job.start(hf, undefined)))
    await drain(jobs)
    expect([await Promise.all(handles.map(({ state }) => state())), charges]).toEqual([
      ['stuck', 'stuck'],
      [],
    ])
  })

  it('commits no transaction step that has caught the refusal of a start in another store', async () => {
    const world = await openWorld(kind)
    const start = () => world.calls['a start in another store']().catch(() => {})
    const saga = world.hf.saga('caller', (s) =>
      s.transaction('bill', (tx) => record(tx, 'billed').then(start)),
    )
    const handle = await saga.start(world.hf, undefined)
    await world.drain([saga])
    expect([await handle.state(), await world.effects(), world.charges]).toEqual(['stuck', [], []])
  })

  it("keeps a handler's event until its starts in another store have ids", async () => {
    const world = await openWorld(kind)
    async function forward() {
      await world.calls['a start in another store']().catch(() => {})
      world.hasIds = true
    }
    const consumer = world.orders.consumer('forward', {
      cancelled: (tx) => record(tx, 'forwarded').then(forward),
    })
    await world.orders.publish(world.hf, 'cancelled', { id: 'a', n: 1 })
    await world.drain([consumer])
    expect([world.charges.length, await world.effects()]).toEqual([3, ['forwarded']])
    expect(world.errors[0]).toMatch(AMBIGUOUS)
  })

  it('repeats nothing under alwaysReplay if it has ids', async () => {
    const world = await openWorld(kind)
    world.hasIds = true
    const job = world.hf.job('caller', () => world.calls.start().then(world.calls.publish))
    const handle = await job.start(world.hf, undefined)
    await world.drain([job], true)
    expect([await handle.state(), new Set(world.charges).size]).toEqual(['completed', 6])
  })

  it('takes effect once in a named transaction or in hf.once, and keeps equal calls apart', async () => {
    const world = await openWorld(kind)
    const { hf, charge } = world
    async function bill({ transaction }: JobContext) {
      await transaction('bill', async (tx) => {
        for (const customer of CUSTOMERS) await charge.start(tx, customer)
      })
      await hf.once({ idempotencyKey: 'a' }, (tx) => charge.start(tx, 'ada').then(() => {}))
    }
    await attempt(world, bill, bill)
    expect([world.charges.length, new Set(world.charges).size]).toEqual([4, 4])
  })

  it('takes effect in every attempt in hf.transaction, with the writes that it belongs to', async () => {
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

  it('takes effect in every attempt in outside', async () => {
    const world = await openWorld(kind)
    const start = () => outside(world.calls.start)
    await attempt(world, start, start)
    expect(new Set(world.charges).size).toBe(6)
  })

  it('may start a debounced job without an id', async () => {
    const { hf } = await freshShop(kind)
    let runs = 0
    const recount = hf.job('recount', () => void runs++, { debounce: { periodMs: HOUR } })
    const job = hf.job(
      'caller',
      failsOnce(() => recount.start(hf, undefined)),
      { retry: retry(2) },
    )
    const handle = await job.start(hf, undefined)
    await advance(hf.worker([job, recount]), 2 * HOUR)
    expect([await handle.state(), runs]).toEqual(['completed', 1])
  })

  it('needs no id in a timer that a completed job has left behind', async () => {
    const world = await openWorld(kind)
    const ended = Promise.withResolvers<void>()
    let later: Promise<unknown> | undefined
    await attempt(world, async () => {
      later = ended.promise.then(world.calls.start)
    })
    ended.resolve()
    await later
    await world.drain([])
    expect(world.charges).toHaveLength(3)
  })

  it('repeats no start with an id when an operator retries the job after a week', async () => {
    const world = await openWorld(kind)
    world.hasIds = true
    let isDown = true
    const job = world.hf.job('caller', () => world.calls.start().then(() => (isDown ? refuse() : undefined)))
    const worker = world.hf.worker([job, world.charge])
    const handle = await job.start(world.hf, undefined)
    await worker.drain()
    await advance(worker, 7 * 24 * HOUR)
    isDown = false
    await world.retryByHand(handle.id)
    await worker.drain()
    expect([await handle.state(), world.charges.length]).toEqual(['completed', 3])
  })

  it('keeps the jobs that a job has started without ids for one day, like any other', async () => {
    const world = await openWorld(kind)
    const { hf, charge } = world
    await attempt(world, () => hf.transaction((tx) => charge.start(tx, 'ada')))
    await advance(hf.worker([charge]), 48 * HOUR)
    const left = await createAdmin(hf).work({ filter: { name: 'charge' } })
    expect([world.charges.length, left?.items]).toEqual([1, []])
  })

  it('gives a retry a fresh answer from a job that it starts in hf.transaction', async () => {
    const { hf } = await freshShop(kind)
    let polls = 0
    const status = hf.job('status', () => (++polls === 3 ? 'ready' : 'pending'))
    async function poll() {
      const handle = await hf.transaction((tx) => status.start(tx, undefined))
      if ((await handle.result()) !== 'ready') throw new Error('not yet')
    }
    const job = hf.job('poll', poll, { retry: retry(3) })
    const handle = await job.start(hf, undefined)
    await hf.worker([job, status]).drain()
    expect([await handle.state(), polls]).toEqual(['completed', 3])
  })
})
