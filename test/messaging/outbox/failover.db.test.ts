/** The server changes while a relay or a consumer has messages in memory. */
import { expect, it } from 'vitest'
import { createOutbox, startConsumer, storeQueue } from '#support/message-engines'
import { openStoreAt } from '#support/store-at'
import { until } from '#support/wait'
import { testMessage } from '../../../src/api/testing/index.ts'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import { directBroker } from '../../../src/messaging/broker/direct/direct-broker.ts'
import { migrations } from '../../../src/migrations/index.ts'
import { migrate } from '../../../src/store/migrations/migration-runner.ts'
import type { Store } from '../../../src/store/store.ts'
import { untilIdle } from '../idle.ts'
import { openStore } from './stores.ts'

/**
 * Lets a test simulate a failover by overriding `pg_postmaster_start_time()`. Returns a URL whose connections
 * see the override. `.ci/run soak` tests real failovers.
 */
async function withChangingServer({ store, at }: { store: Store; at: string }): Promise<string> {
  await store.execute(`create table started as select now() as at;
    create function public.pg_postmaster_start_time() returns timestamptz stable language sql as 'select at from started'`)
  const url = new URL(at)
  url.searchParams.set('options', '-c search_path=public,pg_catalog')
  return url.href
}

const CHANGE_SERVER = "update started set at = at + interval '1 second'"

// Use only one message. A second one would make the relay reread the first, so the test would pass even if
// the relay's DELETE did not check for a failover.
it('the relay sends a message again if the database fails over right after its delivery', async () => {
  await using opened = await openStore('postgres')
  await using replaced = openStoreAt(await withChangingServer(opened))
  const { store } = replaced
  const outbox = createOutbox(store)
  let deliveries = 0
  const broker = directBroker({
    timeoutMs: 600_000,
    async handle() {
      // Simulate a failover that loses the first delivery.
      if (++deliveries === 1) await store.execute(CHANGE_SERVER)
    },
  })
  await store.transaction((tx) => outbox.publish(tx, { topic: 't', key: 'k', payload: 1 }))
  await using _relay = outbox.relay({ broker, ttlMs: 120_000, log: silentLog })
  await until(async () => (await outbox.stats()).backlog === 0)
  expect(deliveries).toBe(2)
})

it.each([1, 2])(
  'the relay publishes a message again, in order, if the database fails over during attempt %i',
  async (attempt) => {
    await using opened = await openStore('postgres')
    await using replaced = openStoreAt(await withChangingServer(opened))
    const { store } = replaced
    const outbox = createOutbox(store)
    const publish = (id: string) =>
      store.transaction((tx) => outbox.publish(tx, { topic: 't', key: 'k', id, payload: 1 }))
    const queue: string[] = []
    let attempts = 0
    const broker = directBroker({
      timeoutMs: 600_000,
      async handle({ id }) {
        if (++attempts < attempt) throw new Error('refused')
        if (attempts > attempt) return void queue.push(id)
        // Simulate a failover that loses this delivery of the message.
        await store.execute(CHANGE_SERVER)
        await publish('second')
      },
    })
    await publish('first')
    await using _relay = outbox.relay({ broker, ttlMs: 120_000, log: silentLog })
    await until(async () => (await outbox.stats()).backlog === 0)
    expect(queue).toEqual(['first', 'second'])
  },
)

it.each([0, 1])(
  'does not append a batch that was read before a failover, after %i earlier batches',
  async (others) => {
    await using opened = await openStore('postgres')
    await migrate(opened.store, migrations)
    const url = await withChangingServer(opened)
    await using ofOutbox = openStoreAt(url)
    await using ofQueue = openStoreAt(url)
    const { store } = ofOutbox
    await using broker = storeQueue(ofQueue.store)
    const append = broker.publish.bind(broker)
    broker.publish = async (batch, options) => {
      if (batch[0]?.id === 'lost') await store.execute(`delete from holdfast_outbox; ${CHANGE_SERVER}`)
      return append(batch, options)
    }
    const outbox = createOutbox(store)
    await using _relay = outbox.relay({ broker, ttlMs: 120_000, log: silentLog })
    const before = others === 0 ? [] : ['before']
    for (const id of [...before, 'lost', 'after']) {
      await store.transaction((tx) => outbox.publish(tx, { topic: 't', key: 'k', id, payload: 1 }))
      await until(async () => (await outbox.stats()).backlog === 0)
    }
    const rows = await store.read<{ id: string }>(
      'select message_id as id from holdfast_queue_message order by log_offset',
    )
    expect(rows.map(({ id }) => id)).toEqual([...before, 'after'])
  },
)

it.each(['handle', 'park'])('does not %s a message that was read before a failover', async (action) => {
  await using opened = await openStore('postgres')
  await migrate(opened.store, migrations)
  await using replaced = openStoreAt(await withChangingServer(opened))
  const { store } = replaced
  await using broker = storeQueue(store, { partitions: 1 })
  const messages = ['first', 'lost'].map((id) => testMessage({ id, topic: 't', key: 'k' }))
  await broker.publish(messages, { signal: new AbortController().signal })
  const seen: string[] = []
  await using consumer = startConsumer(store, {
    broker,
    topic: 't',
    group: 'g',
    ttlMs: 120_000,
    log: silentLog,
    async handler(_tx, { id }) {
      if (seen.push(id) > 1) return
      await store.execute(
        `update holdfast_queue_message set message_id = 'new' where message_id = 'lost'; ${CHANGE_SERVER}`,
      )
      if (action === 'park') throw new Error('fails once')
    },
  })
  await until(() => seen.includes('new') || seen.includes('lost'))
  await untilIdle(consumer)
  expect([...new Set(seen)]).toEqual(['first', 'new'])
})
