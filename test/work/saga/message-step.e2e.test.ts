/** Tests `s.message` end to end through outbox, broker and inbox, with the embedded broker and with NATS. */

import { randomBytes } from 'node:crypto'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { createOutbox, storeQueue } from '#support/message-engines'
import { describeWith, natsServer } from '#support/servers'
import { until } from '#support/wait'
import { testMessage } from '../../../src/api/testing/index.ts'
import type { Broker } from '../../../src/messaging/broker/broker.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'
import { deliverReply, MESSAGE_HEADERS } from '../../../src/work/saga/message-step.ts'
import { openBroker } from '../../messaging/broker/open-broker.ts'
import { saga } from '../engine.ts'
import { commands } from '../parts.ts'
import { effectsOf, type OpenedStore, startRunner, stores } from '../stores.ts'
import { kitchen, orderSaga, receiveReplies } from './message-world.ts'

const [sqlite, postgres] = stores as [(typeof stores)[number], (typeof stores)[number]]

interface World extends AsyncDisposable {
  readonly store: Store
  readonly kitchenStore: Store
  /** One connection to the broker for each side. */
  readonly brokers: readonly [Broker, Broker]
}

async function openWorld(
  { open }: (typeof stores)[number],
  connect: (opened: OpenedStore) => Promise<{ broker: Broker; close(): Promise<void> }>,
): Promise<World> {
  const opened = await open()
  const { store: kitchenStore } = await opened.second()
  const [one, other] = [await connect(opened), await connect(opened)]
  return {
    store: opened.store,
    kitchenStore,
    brokers: [one.broker, other.broker],
    async [Symbol.asyncDispose]() {
      for (const { broker, close } of [one, other]) {
        await broker.close()
        await close()
      }
      await opened[Symbol.asyncDispose]()
    },
  }
}

const embedded = async ({ store }: OpenedStore) => ({ broker: storeQueue(store), close: async () => {} })

function describeMessages(name: string, open: () => Promise<World>): void {
  describe(`a message step over ${name}`, () => {
    /** Starts the order service: a saga runner, a relay and a consumer for replies. */
    const openOrders = async ({ store, brokers }: World) => {
      const suffix = randomBytes(4).toString('hex')
      const topics = { orders: `dishes-${suffix}`, replies: `cooked-${suffix}` }
      const outbox = createOutbox(store)
      const order = orderSaga(outbox, topics)
      const relay = outbox.relay({ broker: brokers[0] })
      const replies = receiveReplies(store, brokers[0], topics)
      const runner = await startRunner(store, [order])
      return {
        topics,
        order,
        replies,
        async [Symbol.asyncDispose]() {
          for (const part of [runner, replies, relay]) await part[Symbol.asyncDispose]()
        },
      }
    }

    it('takes effect once and ignores duplicate replies', async () => {
      await using world = await open()
      const { store, kitchenStore, brokers } = world
      await using orders = await openOrders(world)
      const { topics, order, replies } = orders
      await using _kitchen = kitchen(kitchenStore, brokers[1], topics, { replies: 3 })
      const dishes = ['soup', 'noodles', 'rice', 'o’dish “5” 🍜\n']
      const results = await Promise.all(
        dishes.map((dish) => order.run(store, { dish }, { id: `of ${dish}` })),
      )
      expect(results).toEqual(dishes.map((dish) => dish.length))
      await until(() => replies.delivered.length === 12, { what: 'all replies to arrive' })
      for (const dish of dishes) expect(await effectsOf(kitchenStore, `of ${dish}`)).toEqual([`do ${dish}`])
      // An ended saga ignores late replies.
      expect(await deliverLateReply(store, 'of soup')).toBe(false)
    })

    it('is compensated if its reply times out, and ignores the late reply', async () => {
      await using world = await open()
      const { store, kitchenStore, brokers } = world
      await using orders = await openOrders(world)
      const { topics, order, replies } = orders
      const handle = await order.start(store, { dish: 'soup', patienceMs: 50 }, { id: 'late' })
      await expect(handle.result()).rejects.toMatchObject({
        code: 'WORK_FAILED',
        message: expect.stringContaining('reply:cook'),
      })
      // The kitchen starts only now, so it receives the order and then the compensation.
      await using _kitchen = kitchen(kitchenStore, brokers[1], topics)
      await until(async () => (await effectsOf(kitchenStore, 'late')).length === 2, {
        what: 'the compensation to come',
      })
      expect(await effectsOf(kitchenStore, 'late')).toEqual(['do soup', 'compensate soup'])
      await until(() => replies.delivered.length > 0, { what: 'the reply that is too late' })
      expect(replies.delivered).toEqual([false])
      expect(await handle.state()).toBe('failed')
    })

    it('is compensated if the reply does not match its schema', async () => {
      await using world = await open()
      const { store, kitchenStore, brokers } = world
      await using orders = await openOrders(world)
      const { topics, order } = orders
      await using _kitchen = kitchen(kitchenStore, brokers[1], topics, {
        answer: () => ({ nothing: true }),
      })
      await expect(order.run(store, { dish: 'tea' }, { id: 'tea' })).rejects.toThrow('$.number: not given')
      await expect.poll(() => effectsOf(kitchenStore, 'tea')).toEqual(['do tea', 'compensate tea'])
    })
  })
}

const deliverLateReply = (store: Store, sagaId: string) =>
  store.transaction((tx) =>
    deliverReply(tx, {
      ...testMessage({ headers: { [MESSAGE_HEADERS.saga]: sagaId, [MESSAGE_HEADERS.step]: 'cook' } }),
      payload: { type: 'reply', data: { number: 1 } },
    }),
  )

describeMessages('the embedded broker on SQLite', () => openWorld(sqlite, embedded))
describeMessages('the embedded broker on PostgreSQL', () => openWorld(postgres, embedded))
describeWith(await natsServer(), 'with a server', (url) => {
  describeMessages('NATS', () => openWorld(postgres, () => openBroker(url)))
})

describe.each(stores)('message validation on $name', ({ name, open }) => {
  it('an invalid message fails its step before it is sent, without blocking other sagas', async () => {
    await using database = await freshHoldfast(name)
    const { hf } = database
    const Dish = v.object({ key: v.string(), name: v.string() })
    const dishes = hf.topic('dishes', {
      events: { sent: Dish },
      key: ({ key }) => key,
      maxPayloadBytes: 1_000,
    })
    const undone: string[] = []
    const bad = {
      schema: { key: 'k', name: 1 as never },
      key: { key: 'k', name: 'soup' },
      size: { key: 'k', name: 'x'.repeat(2_000) },
    }
    const long = hf.topic('long', { events: { sent: Dish }, key: () => 'k'.repeat(3_000) })
    const ask = hf.saga('ask', async (s, dish: v.InferInput<typeof Dish>) => {
      await s.step('before', () => {}, { compensate: () => void undone.push(s.sagaId) })
      await s.message('send', s.sagaId === 'key' ? long : dishes, 'sent', dish)
      return 'sent'
    })
    await hf.worker([ask]).start()
    const handles = await Promise.all([
      ...Object.entries(bad).map(([id, dish]) => ask.start(hf, dish, { id })),
      ask.start(hf, { key: 'k', name: 'soup' }, { id: 'good' }),
    ])
    expect(await handles.at(-1)?.result()).toBe('sent')
    for (const handle of handles.slice(0, -1))
      await expect(handle.result()).rejects.toThrow('step "send" failed')
    expect(undone.sort()).toEqual(Object.keys(bad).sort())
  })

  it('long saga ids with the same ending produce different message ids', async () => {
    await using opened = await open()
    const { store } = opened
    const outbox = createOutbox(store)
    const ask = saga('ask', async (s) => {
      await s.message('send', commands(outbox, 't'), 'sent', 1)
    })
    await using _runner = await startRunner(store, [ask])
    // Truncation splits these ids in the middle of a surrogate pair.
    const ids = ['a', 'b'].map((first) => `${first}${'💶'.repeat(189)}`)
    await Promise.all(ids.map((id) => ask.run(store, undefined, { id })))
    const rows = await store.query<{ message_id: string }>(
      sql`select message_id from ${store.table('outbox')}`,
    )
    expect(new Set(rows.map((row) => row.message_id)).size).toBe(2)
  })
})
