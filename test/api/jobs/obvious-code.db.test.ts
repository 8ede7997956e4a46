/** The first program that comes to mind must give the right result, or be rejected before it commits. */

import { drizzle } from 'drizzle-orm/node-postgres'
import { pgTable, text } from 'drizzle-orm/pg-core'
import { HoldfastError, type JobDefinition, type OwnTransaction } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { holdfast as withDrizzle } from 'holdfast/drizzle'
import { callStep, sagaStep } from 'holdfast/http'
import { holdfast } from 'holdfast/kysely'
import { fence, mergeVersioned } from 'holdfast/lock'
import { createReplica } from 'holdfast/replica'
import { advance } from 'holdfast/testing'
import { Kysely, PostgresDialect } from 'kysely'
import pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { storeKinds } from '#support/stores'
import { LONG_WAIT_MS } from '#support/time/limits'
import { freshShop, record } from '../messages/shop.ts'

const through =
  (route: (request: Request) => Promise<Response>): typeof fetch =>
  (url, init) =>
    route(new Request(url, init))

describe.each(storeKinds)('safeguards against common mistakes on %s', (kind) => {
  it.each(['job', 'step'])(
    'a %s that passes its idempotency key to hf.once twice fails instead of silently skipping the second write',
    async (form) => {
      const { hf, effects } = await freshShop(kind)
      async function work({ idempotencyKey }: { idempotencyKey: string }) {
        await hf.once({ idempotencyKey }, () => Promise.reject(new Error('busy'))).catch(() => {})
        await hf.once({ idempotencyKey }, (tx) => record(tx, 'first'))
        await hf.once({ idempotencyKey, scope: 'other' }, (tx) => record(tx, 'other'))
        await hf.once({ idempotencyKey }, (tx) => record(tx, 'second'))
      }
      const definition =
        form === 'job' ? hf.job('a', (_, context) => work(context)) : hf.saga('a', (s) => s.step('a', work))
      await hf.worker([definition]).start()
      await expect(definition.run()).rejects.toThrow('has already used its idempotencyKey')
      expect(await effects()).toEqual(['first', 'other'])
    },
  )

  it.each(['its id', 'another key', 'an input'])(
    'a job that calls hf.once twice with %s fails instead of silently skipping the second write',
    async (form) => {
      const { hf, effects } = await freshShop(kind)
      const job = hf.job('a', async (_, { id }) => {
        const request = {
          idempotencyKey: form === 'its id' ? id : 'order-1',
          ...(form === 'an input' && { input: 1 }),
        }
        await hf.once(request, (tx) => record(tx, 'first'))
        await hf.once(request, (tx) => record(tx, 'second'))
      })
      await hf.worker([job]).start()
      await expect(job.run()).rejects.toThrow('has already used')
      expect(await effects()).toEqual(['first'])
    },
  )

  it('a job can use hf.once to skip duplicate items in a list', async () => {
    const { hf, effects } = await freshShop(kind)
    const job = hf.job('a', async () => {
      for (const input of ['a', 'b', 'a'])
        await hf.once({ idempotencyKey: input, input }, (tx) => record(tx, input))
    })
    await hf.worker([job]).start()
    await job.run()
    expect(await effects()).toEqual(['a', 'b'])
  })

  it.each(['hf', 'tx'])(
    'a job with uniqueKey fails instead of silently losing a successor that it starts in %s',
    async (form) => {
      const { hf } = await freshShop(kind)
      const startNext = (on: typeof hf | OwnTransaction, page: number): Promise<unknown> =>
        sync.start(on, page + 1, { id: `page ${page + 1}` })
      const sync: JobDefinition<OwnTransaction, number, void> = hf.job(
        'sync',
        async (page: number, { transaction }) => {
          await (form === 'hf'
            ? startNext(hf, page)
            : transaction('next', async (tx) => void (await startNext(tx, page))))
        },
        { uniqueKey: () => 'account-1' },
      )
      await hf.worker([sync]).start()
      await expect(sync.run(1)).rejects.toThrow('holds this uniqueKey itself')
    },
  )

  it('rejects a timestamp as a delay', async () => {
    const { hf } = await freshShop(kind)
    const job = hf.job('a', () => {})
    await expect(job.start(hf, undefined, { delayMs: Date.now() + 5_000 })).rejects.toThrow('pass a Date')
    await job.start(hf, undefined, { delayMs: new Date(Date.now() * 2) })
    const nap = hf.saga('nap', (s) => s.sleep('nap', Date.now() + 5_000))
    const [handle, worker] = [await nap.start(hf), hf.worker([nap])]
    await worker.drain()
    expect(await handle.state()).not.toBe('waiting')
  })

  it('warns an operator who sends a signal that the saga is not waiting for', async () => {
    const { hf } = await freshShop(kind)
    const refund = hf.saga('refund', (s) => s.receive('approved'), { signals: { approved: z.unknown() } })
    const { id } = await refund.start(hf)
    await hf.worker([refund]).drain()
    const send = (name: string) =>
      createAdmin(hf).run(
        { action: 'sagas.signal', name, payload: null, filter: { ids: [id] } },
        { actor: 'ann' },
      )
    expect((await send('aproved')).warnings).toEqual([
      `${id}: waits for the signal "approved", not for "aproved"`,
    ])
    expect((await send('approved')).warnings).toBeUndefined()
  })

  it("a compensation that reuses its step's key in hf.once becomes stuck instead of silently skipping the refund", async () => {
    const { hf } = await freshShop(kind)
    const pay = hf.saga('pay', async (s) => {
      await s.step(
        'charge',
        ({ idempotencyKey }) => hf.once({ idempotencyKey }, (tx) => record(tx, 'charge')),
        {
          compensate: ({ stepIdempotencyKey }) =>
            hf.once({ idempotencyKey: stepIdempotencyKey }, (tx) => record(tx, 'refund')),
        },
      )
      throw new Error('sold out')
    })
    await hf.worker([pay]).start()
    await expect(pay.run()).rejects.toMatchObject({ code: 'WORK_STUCK' })
  })

  it('hf.once in a job does not run again if an operator retries the job on the last day of its retention', async () => {
    const { hf, effects } = await freshShop(kind)
    let isDown = true
    const job = hf.job('a', async (_, { idempotencyKey }) => {
      await hf.once({ idempotencyKey }, (tx) => record(tx, 'written'))
      if (isDown) throw Object.assign(new Error('down'), { final: true })
    })
    const [handle, worker] = [await job.start(hf), hf.worker([job])]
    await worker.drain()
    await advance(worker, 29 * 86_400_000)
    isDown = false
    await createAdmin(hf).run({ action: 'work.retry', filter: { ids: [handle.id] } }, { actor: 'ann' })
    await worker.drain()
    expect([await handle.state(), await effects()]).toEqual(['completed', ['written']])
  })

  it('a job that uses a transaction name twice fails, even if it catches the error', async () => {
    const { hf } = await freshShop(kind)
    const job = hf.job('a', async (_, { transaction }) => {
      await Promise.allSettled(['a', 'b'].map((what) => transaction('save', (tx) => record(tx, what))))
    })
    await hf.worker([job]).start()
    await expect(job.run()).rejects.toThrow('has already used the name "save"')
  })

  it.each(['start', 'publish', 'transaction'] as const)(
    'a saga cannot call %s with hf outside a step, because each replay would repeat the call',
    async (call) => {
      const { hf, orders } = await freshShop(kind)
      const calls = {
        start: () => hf.job('mail', () => {}).start(hf, undefined, { id: 'mail' }),
        publish: () => orders.publish(hf, 'placed', { id: 'a', n: 1 }, { id: 'placed' }),
        transaction: () => hf.transaction((tx) => record(tx, 'written')),
      }
      let steps = 0
      const order = hf.saga('order', async (s) => {
        await s.step('allowed', () => calls[call]().then(() => ++steps))
        await calls[call]()
      })
      await hf.worker([order]).start()
      await expect(order.run()).rejects.toThrow('this call would repeat')
      expect(steps).toBe(1)
    },
  )

  it('a loop cannot publish different events under one id', async () => {
    const { hf, orders } = await freshShop(kind)
    const publishAll = async (tx: Parameters<typeof orders.publish>[0], id: string, numbers: number[]) => {
      for (const n of numbers) await orders.publish(tx, 'placed', { id: 'a', n }, { id })
    }
    await hf.transaction((tx) => publishAll(tx, 'same', [1, 1]))
    await expect(hf.transaction((tx) => publishAll(tx, 'other', [1, 2]))).rejects.toThrow('its own id')
    const job = hf.job('a', (_, { idempotencyKey }) => publishAll(hf, idempotencyKey, [1, 2]))
    await hf.worker([job]).start()
    await expect(job.run()).rejects.toThrow('its own id')
  })

  it.each([
    ['another input', 'http://shop/reserve', 'jam'],
    ['another route', 'http://shop/charge', 'tea'],
  ])(
    'a step that repeats callStep under the same name with %s fails instead of silently skipping the call',
    async (_, url, input) => {
      const { hf, effects } = await freshShop(kind)
      const fetch = through(sagaStep(hf, { do: (tx, item) => record(tx, String(item)) }))
      const order = hf.saga('order', (s) =>
        s.step('items', async ({ caller, step, epoch }) => {
          const call = { saga: caller, step, epoch, phase: 'do', input: 'tea', fetch } as const
          for (const _repeat of [1, 2]) await callStep('http://shop/reserve', call)
          await callStep(url, { ...call, step: 'own name', input: 'rum' })
          await callStep(url, { ...call, input })
        }),
      )
      await hf.worker([order]).start()
      await expect(order.run()).rejects.toThrow('its own step name')
      expect(await effects()).toEqual(['tea', 'rum'])
    },
  )

  it('a participant reports an unknown outcome, not a refusal, if a step that it calls is refused', async () => {
    const [outer, inner] = [await freshShop(kind), await freshShop('sqlite')]
    const call = (route: (request: Request) => Promise<Response>) =>
      callStep('http://shop/a', { saga: 's', step: 'a', phase: 'do', epoch: 1n, fetch: through(route) })
    const refusing = sagaStep(inner.hf, {
      do: () => Promise.reject(new HoldfastError('STEP_REFUSED', { reason: 'no' })),
    })
    await expect(call(sagaStep(outer.hf, { do: () => call(refusing) }))).rejects.toMatchObject({
      outcome: 'unknown',
    })
  })

  it('a stale holder cannot commit by catching the error of fence', async () => {
    const { hf, effects } = await freshShop(kind)
    const write = (token: bigint) =>
      hf.transaction(async (tx) => {
        await record(tx, `token ${token}`)
        await fence(hf, tx, { resource: 'r', token, holder: 'h' }).catch(() => {})
      })
    await write(2n)
    await expect(write(1n)).rejects.toThrow()
    expect(await effects()).toEqual(['token 2'])
  })

  it.each(['update', 'mergeVersioned'])(
    'the callback of %s cannot commit a write by itself',
    async (form) => {
      const { hf, effects } = await freshShop(kind)
      await hf.transaction((tx) => tx.execute('create table dish as select 1 as id, 1 as version'))
      const replica = createReplica(hf, {
        id: 'a',
        members: ['a'],
        collections: { dish: { merge: 'last-writer-wins' } },
      })
      const change = () =>
        hf.transaction((tx) => record(tx, 'written'), { timeoutMs: LONG_WAIT_MS }).then(() => ({}))
      const changed =
        form === 'update'
          ? replica.update(hf, 'dish', 'a', change)
          : mergeVersioned(hf, 'dish', { id: 1 }, change)
      await expect(changed).rejects.toThrow('a transaction is already open here')
      expect(await effects()).toEqual([])
    },
  )

  it('lockRows rejects an array as a column value instead of silently locking nothing', async () => {
    const { hf } = await freshShop(kind)
    await expect(hf.transaction((tx) => tx.lockRows('effect', { what: ['a', 'b'] }))).rejects.toThrow(
      'one value',
    )
  })

  it('mergeVersioned does not write back a column that the schema transformed but the callback left unchanged', async () => {
    const { hf } = await freshShop(kind)
    await hf.transaction(async (tx) => {
      await tx.execute('create table dish (id text primary key, name text, price integer, version integer)')
      await tx.execute("insert into dish values ('a', 'soup', 400, 1)")
    })
    const schema = z.object({ name: z.string(), price: z.coerce.number().transform((cents) => cents / 100) })
    const { row } = await mergeVersioned(hf, 'dish', { id: 'a' }, (dish) => ({ ...dish, name: 'stew' }), {
      schema,
    })
    expect(row).toEqual({ name: 'stew', price: 4 })
  })

  it('mergeVersioned stores a transformed object only if it was changed', async () => {
    const { hf } = await freshShop(kind)
    await hf.transaction(async (tx) => {
      await tx.execute('create table dish (id text primary key, name text, tags text, version integer)')
      await tx.execute("insert into dish values ('a', 'soup', 'hot,red', 1)")
    })
    const schema = z.object({ name: z.string(), tags: z.string().transform((text) => text.split(',')) })
    const merge = (change: (dish: z.infer<typeof schema>) => object) =>
      mergeVersioned(hf, 'dish', { id: 'a' }, change as never, { schema })
    expect((await merge((dish) => ({ ...dish, name: 'stew' }))).row).toEqual({
      name: 'stew',
      tags: ['hot', 'red'],
    })
    expect((await merge((dish) => structuredClone(dish))).version).toBe('2')
    // Mutating the row in place counts as a change. On PostgreSQL, the update then fails, because a text
    // column cannot store the array.
    const changed = merge((dish) => (dish.tags.push('new') ? dish : {}))
    if (kind === 'sqlite') expect((await changed).version).toBe('3')
    else await expect(changed).rejects.toThrow('"tags"')
  })
})

it('a Kysely query that was never executed is not mistaken for a write', async () => {
  const { url, effects } = await freshShop('postgres')
  const pool = new pg.Pool({ connectionString: url })
  const db = new Kysely<{ effect: { what: string } }>({ dialect: new PostgresDialect({ pool }) })
  const hf = holdfast(db, { pool })
  onTestFinished(() => hf.close().then(() => db.destroy()))
  const insert = (tx: typeof db) => tx.insertInto('effect').values({ what: 'written' })
  const job = hf.job('write', (_, { transaction }) => transaction('write', insert))
  const saga = hf.saga('step', (s) => s.transaction('write', insert))
  await hf.worker([job, saga]).start()
  const route = sagaStep(hf, { do: insert })
  const call = { saga: 'a', step: 'a', phase: 'do', epoch: 1n, input: 1, fetch: through(route) } as const
  await expect(callStep('http://a/write', call)).rejects.toThrow()
  for (const run of [
    () => saga.run(),
    () => hf.transaction(insert),
    () => hf.once({ scope: 'test', idempotencyKey: 'a' }, (tx) => Promise.all([tx, tx].map(insert))),
    () => job.run(),
  ])
    await expect(run()).rejects.toThrow('call its execute()')

  const undone = hf.saga('undone', async (s) => {
    await s.transaction('nothing', () => {}, { compensate: insert })
    throw new Error('the saga fails')
  })
  const topic = hf.topic('t', { events: { placed: z.number() }, key: String })
  const once = { retry: { maxAttempts: 1 } }
  const consumers = [
    topic.consumer('single', { placed: insert }, once),
    topic.batchConsumer('batch', insert, once),
  ]
  const stuck = await undone.start(hf)
  await topic.publish(hf, 'placed', 1)
  await hf.worker([undone, ...consumers]).drain()
  expect(await stuck.state()).not.toBe('failed')
  expect((await createAdmin(hf).deadLetters({}))?.items).toHaveLength(2)
  expect(await effects()).toEqual([])
})

it('a list of unawaited Drizzle queries is not mistaken for writes', async () => {
  const db = drizzle((await freshShop('postgres')).url)
  const hf = withDrizzle(db)
  onTestFinished(() => hf.close().then(() => db.$client.end()))
  const effect = pgTable('effect', { what: text() })
  const writing = hf.transaction((tx) => ['a', 'b'].map((what) => tx.insert(effect).values({ what })))
  await expect(writing).rejects.toThrow('a query that has not run')
})
