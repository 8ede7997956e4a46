/** Tests which events may reach a saga, and that one saga's problems do not affect others. */
import { defineSagaReplies, type OwnTransaction, replyToSaga, sagaHandler } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { idempotent } from 'holdfast/http'
import { createLocks, mergeVersioned } from 'holdfast/lock'
import { createReplica, pnCounter } from 'holdfast/replica'
import { advance } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { deferred } from '../../../src/core/time/deferred.ts'
import { freshShop } from '../messages/shop.ts'

const HOUR = 3_600_000
const codeOf = (call: () => unknown) =>
  Promise.resolve()
    .then(call)
    .then(
      () => 'accepted',
      ({ code }) => code,
    )

describe.each(storeKinds)('edge cases on %s', (kind) => {
  it('a saga definition cannot read, signal or cancel a saga of another kind by its id', async () => {
    const { hf } = await freshShop(kind)
    const checkout = hf.saga('checkout', (s) => s.receive('go'))
    await hf.worker([checkout]).start()
    const own = await checkout.start(hf, undefined)
    const foreign = hf.saga('export', async () => {}).get(own.id)
    for (const call of [() => foreign.cancel(), foreign.state, foreign.result, () => foreign.signal('go', 1)])
      expect(await codeOf(call)).toBe('WORK_NOT_FOUND')
    await own.signal('go', 2)
    expect(await checkout.get(own.id).result()).toBe(2)
  })

  it('a step fails with a catchable error if its participant reports an implausibly high epoch', async () => {
    const { hf } = await freshShop(kind)
    const fetch = async () =>
      Response.json({ error: { code: 'STALE_EPOCH', currentEpoch: `${2n ** 63n - 1n}` } }, { status: 412 })
    const job = hf.saga('job', (s) =>
      s.http('a', { url: 'http://p/', fetch, compensate: false }).catch(({ cause }) => cause.code),
    )
    await hf.worker([job]).start()
    expect(await job.run(undefined)).toBe('STEP_RESPONSE_INVALID')
  })

  it("a child's input is validated by its schema", async () => {
    const { hf } = await freshShop(kind)
    const schema = z.object({ cents: z.number().positive(), currency: z.string().default('EUR') })
    const child = hf.saga('child', async (_s, input: { cents: number }) => input, { schema })
    const parent = hf.saga('parent', (s, cents: number) =>
      s.child('c', child, { cents }).catch(({ cause }) => cause.code),
    )
    await hf.worker([parent, child]).start()
    expect([await parent.run(-5), await parent.run(5)]).toEqual([
      'PAYLOAD_INVALID',
      { cents: 5, currency: 'EUR' },
    ])
  })

  it('a saga times out while it waits for a rate limit, even behind older sagas', async () => {
    const { hf } = await freshShop(kind)
    const job = hf.saga('job', async () => {}, { rate: { limit: 1, perMs: 9 * HOUR } })
    for (let i = 0; i < 3; i++) await job.start(hf, undefined, { priority: 1 })
    const late = await job.start(hf, undefined, { totalTimeoutMs: HOUR })
    await advance(hf.worker([job]), 2 * HOUR)
    expect(await late.state()).toBe('failed')
  })

  it.each([
    ['call', 0, 'completed'],
    ['saga', 0, 'completed'],
    ['call', 2 * HOUR, 'failed'],
  ])('with a timeout on the %s, a reply after %i ms leaves the saga %s', async (limit, delayMs, state) => {
    const { hf, orders } = await freshShop(kind)
    const on = defineSagaReplies(hf, 'replies')
    const job = hf.saga(
      'job',
      (s) =>
        s.message(
          'cook',
          orders,
          'placed',
          { id: 'o', n: 1 },
          { reply: { on, ...(limit === 'call' && { timeoutMs: HOUR }) } },
        ),
      limit === 'saga' ? { totalTimeoutMs: HOUR } : {},
    )
    const address = deferred<string | undefined>()
    const kitchen = orders.consumer('kitchen', {
      placed: sagaHandler(hf, (_tx, _order, { replyTo }) => address.resolve(replyTo)),
    })
    const handle = await job.start(hf, undefined)
    await hf.worker([job, on, kitchen]).drain()
    await hf.transaction(async (tx) => replyToSaga(hf, tx, await address.promise))
    // `advance` does not move the time that the database stores with a message.
    const outbox = `${kind === 'postgres' ? 'holdfast.' : ''}holdfast_outbox`
    await hf.transaction((tx) =>
      tx.execute(`update ${outbox} set published_at_ms = published_at_ms + ${delayMs}`),
    )
    await advance(hf.worker([]), 2 * HOUR)
    await hf.worker([job]).drain() // this worker does not run the consumer of replies
    expect(await handle.state()).toBe(state)
  })

  it('a malformed signal is set aside and shown', async () => {
    const { hf } = await freshShop(kind)
    const job = hf.saga('job', (s) => s.receive('paid', { schema: z.number() }))
    const handle = await job.start(hf, undefined)
    await handle.signal('paid', 'twelve')
    await hf.worker([job]).drain()
    expect(await createAdmin(hf).workItem(handle.id)).toMatchObject({
      state: 'waiting',
      signals: [{ refusal: expect.stringContaining('expected number') }],
    })
    await handle.signal('paid', 12)
    await hf.worker([job]).drain()
    expect(await handle.result()).toBe(12)
  })

  it('idempotency keys are valid UUIDs, and a compensation receives the key of its step', async () => {
    const { hf } = await freshShop(kind)
    const keys: string[] = []
    const job = hf.saga('job', (s) =>
      s.step('charge card', ({ idempotencyKey: key }) => Promise.reject(keys.push(key)), {
        retry: { maxAttempts: 1 },
        compensate: ({ idempotencyKey: key, stepIdempotencyKey }) => keys.push(stepIdempotencyKey, key),
      }),
    )
    await job.start(hf, undefined, { id: 'łódź-7' })
    await hf.worker([job]).drain()
    expect(keys.map((key) => [z.uuid().safeParse(key).success, key === keys[0]])).toEqual([
      [true, true],
      [true, true],
      [true, false],
    ])
    const route = idempotent(hf, { scope: () => 'shop' }, () => Response.json({}))
    expect(
      (
        await route(
          new Request('http://p/', { method: 'POST', headers: { 'idempotency-key': `${keys[0]}` } }),
        )
      ).status,
    ).toBe(200)
  })

  it('a record in a replicated CRDT collection cannot be deleted', async () => {
    const { hf } = await freshShop(kind)
    const replica = createReplica(hf, {
      id: 'a',
      members: ['a', 'b'],
      collections: { usage: { merge: pnCounter } },
    })
    // @ts-expect-error: the types refuse it too
    await expect(hf.transaction((tx) => replica.delete(tx, 'usage', 'ada'))).rejects.toThrow(
      'cannot be deleted',
    )
  })
})

it("inside a transaction, rejects writes that bypass tx, even within another database's transaction, but allows locks and hooks", async () => {
  const [{ hf }, { hf: other }] = [await freshShop('postgres'), await freshShop('sqlite')]
  const job = hf.saga('job', async () => {})
  const handle = await job.start(hf, undefined)
  const start = () => job.start(hf, undefined)
  await hf.transaction(async (tx) => {
    for (const write of [
      start,
      handle.cancel,
      () => handle.signal('go'),
      () => job.run(undefined),
      () => other.transaction(start),
      () => mergeVersioned(hf, 'effect', { at: 1 }, () => ({})),
    ])
      await expect((async () => write())()).rejects.toThrow('already open')
    await createLocks(hf).withLock('l', async () => {})
    await other.saga('job', async () => {}).start(other, undefined)
    tx.afterCommit(async () => void (await start()))
  })
})

it('mergeVersioned keeps the strings and nulls of a jsonb column', async () => {
  const { hf } = await freshShop('postgres')
  await hf.transaction((tx) =>
    tx.execute(
      `create table doc as select 1 as id, 1 as version, '"10115"'::jsonb as a, 'null'::jsonb as b, null::jsonb as c`,
    ),
  )
  await mergeVersioned(hf, 'doc', { id: 1 }, ({ a, b, c }) => ({ a, b, c }) as Record<string, string | null>)
  expect(await hf.transaction((tx) => tx.query('select a::text, b::text, c::text from doc'))).toEqual([
    { a: '"10115"', b: 'null', c: null },
  ])
})

it.each(['repeated start', 'saga row', 'call row', 'child id', 'table of messages'] as const)(
  'sagas that are blocked by a database lock do not keep other sagas from running (blocked on: %s)',
  async (lock) => {
    const { hf } = await freshShop('postgres')
    const topic = hf.topic('t', { events: { sent: z.string() }, key: String, order: 'commit' })
    const ids = Array.from({ length: 12 }, (_, i) => `job-${i}`)
    const child = hf.saga('child', async () => {})
    const gates = new Map(ids.map((id) => [id, deferred<void>()]))
    const begun: string[] = []
    const job = hf.saga('job', async (s) => {
      if (!gates.has(s.sagaId)) return
      await s.step('wait', async () => begun.push(s.sagaId) && gates.get(s.sagaId)?.promise)
      if (lock === 'child id') await s.child('c', child, undefined).catch(() => {})
      if (lock === 'table of messages') await s.message('m', topic, 'sent', s.sagaId)
    })
    const take = (tx: OwnTransaction, id: string) =>
      ({
        'repeated start': () => job.start(tx, undefined, { id }),
        'saga row': () => tx.query('select from holdfast.holdfast_work where id = $1 for update', [id]),
        'call row': () =>
          tx.query(
            'select from holdfast.holdfast_work_call c join holdfast.holdfast_work using (incarnation) where id = $1 for update of c',
            [id],
          ),
        'child id': () => child.start(tx, undefined, { id: `${id}/c` }),
        'table of messages': () => tx.execute('lock holdfast.holdfast_outbox in share mode'),
      })[lock]()
    const epochs = (tx: OwnTransaction) =>
      tx.query("select sum(epoch) from holdfast.holdfast_lease where scope = 'work-runners/members'")
    for (const id of ids) await job.start(hf, undefined, { id })
    await hf.worker([job, child], { concurrency: 4 }).start()
    const [locked, released] = [deferred<void>(), deferred<void>()]
    const before = await hf.transaction(epochs)
    const holding = hf.transaction(
      async (tx) => {
        for (const i of ids.keys()) {
          const id = await until(() => begun[i])
          await take(tx, id)
          gates.get(id)?.resolve()
        }
        locked.resolve()
        await released.promise
      },
      { timeoutMs: HOUR },
    )
    await Promise.race([locked.promise, holding])
    await job.run(undefined)
    const results = Promise.all(ids.map((id) => job.get(id).result()))
    if (lock === 'repeated start') await results
    released.resolve()
    await Promise.all([holding, results])
    expect([begun.length, await hf.transaction(epochs)]).toEqual([ids.length, before])
  },
)

it('waiting sagas whose rows are locked do not hide the sagas behind them', async () => {
  const { hf } = await freshShop('postgres')
  const job = hf.saga('job', async () => 'done')
  for (let i = 0; i < 12; i++) await job.start(hf, undefined, { priority: 1 })
  const last = await job.start(hf, undefined)
  await hf.transaction(
    async (tx) => {
      await tx.query('select from holdfast.holdfast_work where priority = 1 for update')
      await hf.worker([job], { concurrency: 4 }).start()
      expect(await last.result()).toBe('done')
    },
    { timeoutMs: HOUR },
  )
})
