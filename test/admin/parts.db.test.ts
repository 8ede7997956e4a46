import { redisLocks } from 'holdfast/redis'
import { Redis } from 'ioredis'
import { afterEach, describe, expect, it, vi } from 'vitest'
import { createOutbox, startConsumer, storeQueue } from '#support/message-engines'
import { hfOn, locksOn, startReplication } from '#support/on-store'
import { freshStore, inThisRun, storeKinds } from '#support/stores'
import { createReplica } from '../../src/api/replica.ts'
import { failpoints } from '../../src/api/testing/index.ts'
import { defineCollection } from '../../src/replication/replica/collection.ts'
import { move, moved, openWorld } from '../two-phase/world.ts'
import { adminOf } from './on-store.ts'
import { ANN, exactly, fill, finish, hideCard, run } from './scene.ts'

const log = { warn() {}, error() {} }
afterEach(() => failpoints.reset())

describe.each(inThisRun(storeKinds))('admin operations on %s', (kind) => {
  it('explain why a message waits at each stage from the outbox to the inbox', async () => {
    await using opened = await freshStore(kind)
    const { store } = opened
    const operations = adminOf(store, { redact: hideCard })
    const outbox = createOutbox(store)
    const message = { topic: 'paid', key: 'order-7', payload: { card: 'secret' } }
    const publish = () => store.transaction((tx) => outbox.publish(tx, message))
    async function shows(...expected: RegExp[]): Promise<void> {
      const found = async () => (await operations.find('order-7')).messages
      await expect
        .poll(async () => (await found()).map(({ state, why }) => `${state}: ${why}`))
        .toEqual(expected.map((text) => expect.stringMatching(text)))
      for (const { id, state } of await found()) {
        expect((await operations.message(id))?.payload.text).toBe('{"card":"hidden"}')
        expect(
          (await operations.messages({ filter: { state, key: 'order-7' } }))?.items.map((item) => item.id),
        ).toContain(id)
      }
    }
    await publish()
    await publish()
    await shows(/^ready: No worker/, /^ready: No worker/)
    await using broker = storeQueue(store)
    const refusing = vi
      .spyOn(broker, 'publish')
      .mockImplementation(async (batch) =>
        batch.map((_, i) => ({ kind: i === 0 ? 'rejected' : 'unknown', error: new Error('no access') })),
      )
    await using _relay = outbox.relay({
      broker,
      log,
      retry: { maxAttempts: 1_000, initialDelayMs: 100, maxDelayMs: 100 },
    })
    await shows(/^blocked: The broker rejected.*no access/, /^blocked: .*behind/)
    refusing.mockRestore()
    await using consumer = startConsumer(store, {
      broker,
      topic: 'paid',
      group: 'kitchen',
      log,
      retry: { initialDelayMs: 600_000, maxDelayMs: 600_000 },
      handler: () => Promise.reject(new Error('no soup')),
    })
    await shows(/^parked: The handler failed.*no soup/, /^parked: .*behind/)
    await consumer.stop()
    await publish()
    await store.transaction((tx) => outbox.publish(tx, { ...message, delayMs: 600_000 }))
    await shows(/^parked: No consumer/, /^parked/, /^queued: No consumer/, /^delayed: .*delay/)
    expect(await operations.overview()).toMatchObject({
      parked: [{ messages: exactly(2) }],
      outboxes: [{ delayed: exactly(1) }],
      warnings: [{ kind: 'group' }, { kind: 'parked' }],
    })
  })

  it('cap the count and the list of a long backlog', async () => {
    await using opened = await freshStore(kind)
    await fill(
      opened.store,
      11_000,
      'outbox (name, partition_no, message_id, topic, payload)',
      "'default', i % 16, 'm' || i, 'paid', '1'",
    )
    const operations = adminOf(opened.store)
    expect(await operations.overview()).toMatchObject({
      outboxes: [{ ready: { value: 10_000, isCapped: true } }],
      warnings: [{ found: expect.stringMatching(/^10000\+ messages/) }],
    })
    const query = { filter: { state: 'ready' }, limit: 2 } as const
    const first = await operations.messages(query)
    expect(first).toMatchObject({
      total: { isCapped: true },
      note: expect.stringContaining('only the first'),
    })
    expect((await operations.messages({ ...query, after: first?.next as string }))?.items).toMatchObject([
      { messageId: 'm3' },
      { messageId: 'm4' },
    ])
  })

  it('do not release a lock if its holder has changed since the operator saw it', async () => {
    await using opened = await freshStore(kind)
    await using locks = locksOn(opened.store, { log })
    const operations = adminOf(opened.store)
    const release = async () => {
      const holder = (await operations.locks()).locks?.[0]?.holders[0]?.holder as string
      return operations.plan({ action: 'locks.release', filter: { name: 'order-7', holder } }, ANN)
    }
    const first = await locks.acquire('order-7')
    const plan = await release()
    await first.release()
    await locks.acquire('order-7')
    expect(await finish(operations, plan)).toMatchObject([{ outcome: 'skipped' }])
    expect((await operations.find('order-7')).locks).toHaveLength(1)
    expect(await finish(adminOf(opened.store, { locks }), await release())).toMatchObject([
      { outcome: 'done' },
    ])
    expect(await locks.list()).toEqual([])
  })

  it.each([false, true])(
    'release only the lock holders that existed when the action was planned (`locks` option set: %s)',
    async (isGiven) => {
      await using opened = await freshStore(kind)
      await using locks = locksOn(opened.store, { log })
      const operations = adminOf(opened.store, isGiven ? { locks } : {})
      const action = 'locks.release'
      const share = (name: string) => locks.acquireShared(name)
      for (const name of ['order a', 'order a', 'order b', 'menu']) await share(name)
      const replaced = await share('order c')
      const plan = await operations.plan({ action, filter: { search: 'order ', match: 'partial' } }, ANN)
      expect(plan.count).toEqual(exactly(3))
      await replaced.release()
      for (const name of ['order b', 'order c', 'order d']) await share(name)
      expect((await finish(operations, plan)).map(({ outcome }) => outcome)).toEqual([
        'done',
        'done',
        'skipped',
      ])
      expect((await locks.list()).flatMap(({ name, holders }) => holders.map(() => name))).toEqual([
        'menu',
        'order b',
        'order c',
        'order d',
      ])
      for (const filter of [{}, { search: ' ' }, { name: '' }])
        await expect(operations.plan({ action, filter }, ANN)).rejects.toMatchObject({
          code: 'CONFIG_INVALID',
        })
    },
  )

  it('show a conflict with redacted values', async () => {
    await using here = await freshStore(kind)
    await using there = await freshStore('sqlite')
    const shared = {
      members: ['berlin', 'paris'],
      collections: { cart: defineCollection<{ card: string }>({ merge: 'last-writer-wins' }) },
    }
    const berlin = createReplica(hfOn(here.store), { id: 'berlin', ...shared })
    const paris = createReplica(hfOn(there.store), { id: 'paris', ...shared })
    await here.store.transaction((tx) => berlin.put(tx, 'cart', 'c', { card: 'secret 1' }))
    await there.store.transaction((tx) => paris.put(tx, 'cart', 'c', { card: 'secret 2' }))
    await using running = startReplication(berlin, {
      peers: { paris: { ask: (question: never) => paris.answer(question) } as never },
    })
    await running.pull('paris')
    const operations = adminOf(here.store, { redact: hideCard })
    expect(await operations.replicas()).toMatchObject({
      replica: 'berlin',
      records: exactly(1),
      conflicts: exactly(1),
    })
    const [conflict] = (await operations.conflicts({ filter: { key: 'c' } }))?.items ?? []
    const value = { text: '{"card":"hidden"}' }
    expect(await operations.conflict(conflict?.id as string)).toMatchObject({
      ...conflict,
      sides: [{ value }, { value }],
      values: [value],
    })
  })
})

it('recovers only the two-phase transactions that were selected', async () => {
  await using world = await openWorld('apart')
  const twoPhase = world.coordinator()
  for (const id of ['a', 'b']) {
    failpoints.arm('two-phase.committing', 'throw', { times: 1 })
    await move(twoPhase, world, id)
  }
  const operations = adminOf(world.log, {
    participants: { orders: world.orders, payments: world.payments },
  })
  const [first, second] = (await operations.twoPhase())?.transactions ?? []
  expect(first).toMatchObject({ decision: 'commit', preparedAt: ['orders'] })
  expect(
    await run(operations, { action: 'two-phase.recover', filter: { ids: [first?.id as string] } }),
  ).toEqual(['done'])
  expect((await operations.twoPhase())?.transactions).toMatchObject([
    { id: second?.id, preparedAt: ['orders'] },
  ])
  expect(await run(operations, { action: 'two-phase.recover', filter: { all: true } })).toEqual(['done'])
  expect(await world.audit()).toEqual(moved('a', 'b'))
})

it('does not report missing tables if the locks are in a Redis server that cannot be read', async () => {
  await using opened = await freshStore('sqlite')
  const client = new Redis({ lazyConnect: true })
  client.disconnect()
  await using locks = locksOn(redisLocks(client), { log })
  expect(await adminOf(opened.store, { locks }).overview()).toMatchObject({
    locks: null,
    warnings: [{ found: expect.stringMatching(/^could not read the status of "lock": .*redis/i) }],
  })
})
