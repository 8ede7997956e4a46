import { describe, expect, expectTypeOf, it, vi } from 'vitest'
import { z } from 'zod'
import { store as standIn } from '../../../../test/arguments/stubs.ts'
import { freshStore, storeKinds } from '../../../../test/support/stores.ts'
import { until } from '../../../../test/support/wait.ts'
import { memoryBroker } from '../../src/api/testing/index.ts'
import { silentLog } from '../../src/core/diagnostics/log.ts'
import { createInbox } from '../../src/messaging/inbox/index.ts'
import { managedOutbox } from '../../src/messaging/managed-outbox.ts'
import { createOutbox, deadLetters } from '../../src/messaging/outbox/index.ts'
import { defineTopics } from '../../src/messaging/topics.ts'
import type { Store } from '../../src/store/store.ts'

const topics = defineTopics({
  placed: { schema: z.object({ id: z.string(), count: z.number().default(1) }), maxAttempts: 2 },
})
const placed = (id: string) => ({ topic: 'placed', key: id, payload: { id } }) as const
const handler = async () => {}

async function migrated(store: Store): Promise<string[]> {
  const rows = await store.read<{ capability: string }>('select capability from holdfast_revision')
  return rows.map((row) => row.capability).sort()
}

describe.each(storeKinds)('on %s', (kind) => {
  it('creates only its own tables and passes a message to each consumer, without a warning', async () => {
    await using opened = await freshStore(kind, { tables: [] })
    const { store } = opened
    const warn = vi.fn()
    await using outbox = managedOutbox(store, { topics, createTables: true, log: { warn, error: warn } })
    const seen: string[] = []
    for (const name of ['a', 'b'])
      outbox.consumer(name, {
        topic: 'placed',
        handler: async (_tx, { payload }) => {
          expectTypeOf(payload).toEqualTypeOf<{ id: string; count: number }>()
          seen.push(`${name} ${payload.id} ${payload.count}`)
        },
      })
    await outbox.start()
    expect(outbox.health().state).toBe('working')
    await store.transaction((tx) => outbox.publish(tx, placed('x')))
    await until(() => seen.length === 2)
    await outbox.stop()
    await outbox.done
    expect(seen.sort()).toEqual(['a x 1', 'b x 1'])
    expect(warn.mock.calls).toEqual([])
    expect(await migrated(store)).toEqual([
      'audit',
      'dead-letter',
      'effects',
      'fence',
      'inbox',
      'lease',
      'outbox',
      'queue',
    ])
  })

  it('creates no tables by default, and reports that they are missing', async () => {
    await using opened = await freshStore(kind, { tables: [] })
    await using outbox = managedOutbox(opened.store, { log: silentLog })
    const started = outbox.start()
    expect(await until(() => outbox.health().lastError)).toContain('holdfast migrate')
    await outbox.stop()
    await expect(started).rejects.toThrow('stopped')
    expect(await migrated(opened.store)).toEqual([])
  })

  it('does not take messages or partitions from an outbox that has a broker', async () => {
    await using opened = await freshStore(kind)
    const { store } = opened
    await using broker = memoryBroker()
    await using local = managedOutbox(store, { topics })
    await using remote = managedOutbox(store, { topics, broker })
    const seen: string[] = []
    const [first, second] = Object.entries({ local, remote }).map(([route, outbox]) =>
      outbox.consumer('kitchen', {
        topic: 'placed',
        handler: async (_tx, { payload }) => seen.push(`${route} ${payload.id}`),
      }),
    )
    await store.transaction(async (tx) => {
      await createOutbox(store).publish(tx, placed('far'))
      await local.publish(tx, placed('near'))
    })
    await local.start()
    await until(() => seen.length > 0)
    await first?.drainUntilIdle()
    expect(seen).toEqual(['local near'])
    await remote.start()
    await until(() => seen.length === 2 && second?.stats().partitions === broker.partitions)
    expect(seen).toEqual(['local near', 'remote far'])
  })

  it("applies the topic's maxAttempts to consumers", async () => {
    await using opened = await freshStore(kind)
    const { store } = opened
    await using outbox = managedOutbox(store, { topics, log: silentLog })
    outbox.consumer('a', {
      topic: 'placed',
      retry: { initialDelayMs: 1, maxDelayMs: 1 },
      handler: () => Promise.reject(new Error('no')),
    })
    await outbox.start()
    await store.transaction((tx) => outbox.publish(tx, placed('x')))
    const deadLetter = await until(async () => (await deadLetters(store).list())[0])
    expect(deadLetter).toMatchObject({ source: 'inbox/a.local', attempts: 2 })
  })
})

it('refuses an undeclared topic at compile time and at run time', async () => {
  const outbox = managedOutbox(standIn, { topics })
  const inbox = createInbox(standIn, { topics })
  const several = { broker: memoryBroker(), group: 'g', topics: ['placed', 'plcaed'], handler } as const
  // @ts-expect-error
  expect(() => outbox.consumer('a', { topic: 'plcaed', handler })).toThrow('"plcaed" is not declared')
  // @ts-expect-error
  expect(() => inbox.consumer(several)).toThrow('"plcaed" is not declared')
  // @ts-expect-error
  await expect(outbox.check(standIn, { topic: 'plcaed', payload: { id: '' } })).rejects.toThrow('declared')
  await createOutbox(standIn, { topics, otherTopics: 'allow' }).check(standIn, { topic: 'other', payload: 1 })
})

it('validates a topic named "constructor"', () => {
  expect(() => defineTopics({ constructor: { onFailure: 'wait' } } as never)).toThrow('onFailure')
})

it('rejects a second broker, a duplicate consumer name and a consumer that is added too late', async () => {
  const outbox = managedOutbox(standIn)
  const broker = memoryBroker()
  outbox.consumer('a', { topic: 't', handler })
  expect(() => outbox.relay({ broker } as never)).toThrow('runs its own relay')
  expect(() => outbox.consumer('b', { topic: 't', handler, broker } as never)).toThrow('"broker"')
  expect(() => outbox.consumer('a', { topic: 't', handler })).toThrow('"a" exists')
  await outbox.stop()
  expect(() => outbox.consumer('b', { topic: 't', handler })).toThrow('before outbox.start()')
})
