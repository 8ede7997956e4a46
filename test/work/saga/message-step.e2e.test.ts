/** Tests `s.message` end to end through outbox, broker and inbox, with the embedded broker and with NATS. */

import { createAdmin } from 'holdfast/admin'
import { testMessage } from 'holdfast/internal/testing'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { describeWith, natsServer } from '#support/servers'
import { storeOf } from '#support/store-at'
import type { StoreKind } from '#support/stores'
import { until } from '#support/wait'
import { deliverReply, MESSAGE_HEADERS } from '../../../src/work/saga/message-step.ts'
import { effectsOf, type Hf, messageIdsOf, startWorker, stores } from '../stores.ts'
import { openServices } from './message-world.ts'

function describeMessages(name: string, kind: StoreKind, brokerUrl?: string): void {
  describe(`a message step over ${name}`, () => {
    it('takes effect once and ignores duplicate replies', async () => {
      await using world = await openServices(kind, brokerUrl)
      const { hf, kitchen, order } = world
      await world.startKitchen({ replies: 3 })
      const dishes = ['soup', 'noodles', 'rice', 'o’dish “5” 🍜\n']
      const results = await Promise.all(dishes.map((dish) => order.run({ dish }, { id: `of ${dish}` })))
      expect(results).toEqual(dishes.map((dish) => dish.length))
      await until(async () => (await world.handledReplies()) === 12, { what: 'all replies to arrive' })
      for (const dish of dishes) expect(await effectsOf(kitchen, `of ${dish}`)).toEqual([`do ${dish}`])
      // An ended saga ignores late replies.
      expect(await deliverLateReply(hf, 'of soup')).toBe(false)
    })

    it('is compensated if its reply times out, and ignores the late reply', async () => {
      await using world = await openServices(kind, brokerUrl)
      const { hf, kitchen, order } = world
      const handle = await order.start(hf, { dish: 'soup', patienceMs: 50 }, { id: 'late' })
      await expect(handle.result()).rejects.toMatchObject({
        code: 'WORK_FAILED',
        message: expect.stringContaining('reply:cook'),
      })
      // The kitchen starts only now, so it receives the order and then the compensation.
      await world.startKitchen()
      await until(async () => (await effectsOf(kitchen, 'late')).length === 2, {
        what: 'the compensation to come',
      })
      expect(await effectsOf(kitchen, 'late')).toEqual(['do soup', 'compensate soup'])
      await until(async () => (await world.handledReplies()) > 0, { what: 'the reply that is too late' })
      expect(await world.handledReplies()).toBe(1)
      expect((await createAdmin(hf).workItem('late'))?.signals).toEqual([])
      expect(await handle.state()).toBe('failed')
    })

    it('is compensated if the reply does not match its schema', async () => {
      await using world = await openServices(kind, brokerUrl)
      const { kitchen, order } = world
      await world.startKitchen({
        answer: () => ({ nothing: true }),
      })
      await expect(order.run({ dish: 'tea' }, { id: 'tea' })).rejects.toThrow('$.number: not given')
      await expect.poll(() => effectsOf(kitchen, 'tea')).toEqual(['do tea', 'compensate tea'])
    })
  })
}

const deliverLateReply = (hf: Hf, sagaId: string) =>
  storeOf(hf).transaction((tx) =>
    deliverReply(tx, {
      ...testMessage({ headers: { [MESSAGE_HEADERS.saga]: sagaId, [MESSAGE_HEADERS.step]: 'cook' } }),
      payload: { type: 'reply', data: { number: 1 } },
    }),
  )

describeMessages('the embedded broker on SQLite', 'sqlite')
describeMessages('the embedded broker on PostgreSQL', 'postgres')
describeWith(await natsServer(), 'with a server', (url) => {
  describeMessages('NATS', 'postgres', url)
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
    const { hf } = opened
    const topic = hf.topic('t', { events: { sent: v.number() }, key: () => 'key' })
    const ask = hf.saga('ask', async (s) => {
      await s.message('send', topic, 'sent', 1)
    })
    await using _worker = await startWorker(hf, [ask])
    // Truncation splits these ids in the middle of a surrogate pair.
    const ids = ['a', 'b'].map((first) => `${first}${'💶'.repeat(189)}`)
    await Promise.all(ids.map((id) => ask.run(undefined, { id })))
    expect(await messageIdsOf(hf, 'key')).toHaveLength(2)
  })
})
