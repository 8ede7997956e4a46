/** Tests behavior that is specific to the store queue. The contract suite covers the common behavior. */

import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { storeQueue } from '#support/message-engines'
import { until } from '#support/wait'
import type { Delivery, Message } from '../../../src/messaging/broker/broker.ts'
import { partitionOf } from '../../../src/messaging/broker/partition.ts'
import { append } from '../../../src/messaging/queue/log.ts'
import { migrations } from '../../../src/migrations/index.ts'
import { migrate } from '../../../src/store/migrations/migration-runner.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'
import { queueDatabases } from './store-queue-databases.ts'
import { openStore } from './store-queue-stores.ts'

const signal = new AbortController().signal

describe.each(Object.entries(queueDatabases))('store queue on %s', (kind, make) => {
  let store: Store
  const cleanups: (() => Promise<unknown>)[] = []

  beforeEach(async () => {
    const { url, remove } = await make()
    const opened = openStore(url)
    store = opened.store
    cleanups.push(opened.close, remove)
    await migrate(store, migrations)
  })
  afterEach(async () => {
    for (const end of cleanups.splice(0)) await end()
  })

  function open(options: Parameters<typeof storeQueue>[1] = {}) {
    const queue = storeQueue(store, { partitions: 2, ...options })
    cleanups.unshift(() => queue.close())
    return queue
  }

  it('does not store later messages with the key of a rejected message, even in other topics', async () => {
    const queue = open()
    const of = (id: string, topic: string, key: string, payload = '1'): Message => ({
      id,
      topic,
      key,
      payload,
      headers: {},
      publishedAtMs: 0,
    })
    const results = await queue.publish(
      [of('bad', 'a', 'k', '"\0"'), of('behind', 'b', 'k'), of('beside', 'b', 'l')],
      { signal },
    )
    expect(results.map((r) => r.kind)).toEqual(['rejected', 'unknown', 'stored'])
  })

  it('rejects a relay with an outdated epoch with STALE_FENCE', async () => {
    const queue = open({ source: 'orders' })
    const other = open({ source: 'payments' })
    const as = (epoch: bigint) => ({
      signal,
      publisher: { scope: 'outbox/main', partition: '3', epoch, owner: `relay ${epoch}` },
    })
    expect(await queue.publish([message('1')], as(7n))).toEqual([{ kind: 'stored' }])
    expect(await queue.publish([message('2')], as(8n))).toEqual([{ kind: 'stored' }])
    await expect(queue.publish([message('zombie')], as(7n))).rejects.toMatchObject({
      code: 'STALE_FENCE',
      outcome: 'not-applied',
    })
    expect(await other.publish([message('3')], as(1n))).toEqual([{ kind: 'stored' }])
    expect(await storedIds()).toEqual(['1', '2', '3'])
  })

  it('rejects a subscription if its group was declared with a different number of partitions', async () => {
    await open().declare({ topic: 't', group: 'g' })
    await expect(
      open({ partitions: 4 }).subscribe({ topic: 't', group: 'g', partition: 0, prefetch: 1 }, () => {}),
    ).rejects.toMatchObject({ code: 'CONFIG_INVALID' })
  })

  it('counts offsets above 2^31 and 2^53 exactly', async () => {
    const queue = open({ partitions: 1 })
    await queue.declare({ topic: 't', group: 'g' })
    for (const start of [2n ** 31n - 2n, 2n ** 53n - 2n, 2n ** 62n]) {
      await store.execute(sql`update ${store.table('queue_head')} set next_offset = ${start}`)
      const batch = Array.from({ length: 6 }, (_, i) => message(`${start}+${i}`))
      for (const one of batch) await queue.publish([one], { signal })
      const received: Delivery[] = []
      const subscription = await queue.subscribe(
        { topic: 't', group: 'g', partition: 0, prefetch: 10 },
        (d) => {
          received.push(d)
          d.ack()
        },
      )
      await until(() => received.length >= 6)
      await subscription.close()
      expect(received.map((d) => d.message.id)).toEqual(batch.map((m) => m.id))
      expect((await queue.stats()).groups).toMatchObject([{ backlog: 0 }])
    }
  })

  it('starts a group at `latest` in all partitions at its first subscription', async () => {
    const queue = open()
    const keys = [keyOf(0), keyOf(1)]
    await queue.publish(
      keys.map((key, i) => message(`old ${i}`, key)),
      { signal },
    )
    const received: string[] = []
    const read = (partition: number) =>
      queue.subscribe({ topic: 't', group: 'g', partition, prefetch: 5, from: 'latest' }, (d) => {
        received.push(d.message.id)
        d.ack()
      })
    await read(0)
    await queue.publish(
      keys.map((key, i) => message(`new ${i}`, key)),
      { signal },
    )
    await read(1)
    await until(() => received.length >= 2)
    expect(received.sort()).toEqual(['new 0', 'new 1'])
  })

  it('deletes acknowledged messages after retentionMs, and all messages after maxRetentionMs', async () => {
    const queue = open({ partitions: 1 })
    await queue.publish(
      Array.from({ length: 10 }, (_, i) => ({
        ...message(String(i)),
        headers: { 'holdfast-retention': '60000,120000' },
      })),
      { signal },
    )
    await queue.declare({ topic: 't', group: 'slow' })
    const consume = async (group: string, count: number) => {
      let acked = 0
      const subscription = await queue.subscribe({ topic: 't', group, partition: 0, prefetch: 1 }, (d) => {
        if (acked < count) d.ack()
        acked++
      })
      await until(() => acked > Math.min(count, 9) || acked === 10)
      await subscription.close()
    }
    await consume('fast', 10)
    await consume('slow', 4)
    expect(await queue.sweep()).toEqual({ removed: 0 }) // all messages are newer than retentionMs
    await age(90_000)
    expect(await queue.sweep()).toEqual({ removed: 4 })
    expect(await storedIds()).toEqual(['4', '5', '6', '7', '8', '9'])
    expect((await queue.stats()).groups).toMatchObject([
      { topic: 't', group: 'fast', backlog: 0, oldestAgeMs: 0 },
      { topic: 't', group: 'slow', backlog: 6 },
    ])
    await age(60_000)
    expect(await queue.sweep()).toEqual({ removed: 6 }) // past maxRetentionMs
    await queue.publish([message('after')], { signal })
    const received: string[] = []
    await queue.subscribe({ topic: 't', group: 'slow', partition: 0, prefetch: 5 }, (d) => {
      received.push(d.message.id)
      d.ack()
    })
    await until(() => received.length === 1)
    expect(received).toEqual(['after'])
  })

  it('keeps all messages of a topic without groups', async () => {
    const queue = open()
    await queue.publish([message('1'), message('2')], { signal })
    await age(1e9)
    expect(await queue.sweep()).toEqual({ removed: 0 })
  })

  it("rejects a subscription's `done` promise if the queue's tables are dropped", async () => {
    const queue = open()
    const subscription = await queue.subscribe(
      { topic: 't', group: 'g', partition: 0, prefetch: 5 },
      () => {},
    )
    await store.execute(sql`drop table ${store.table('queue_pending')}`)
    await expect(subscription.done).rejects.toMatchObject({ code: 'SCHEMA_VERSION_MISMATCH' })
  })

  it('throws SCHEMA_VERSION_MISMATCH on first use if tables are missing', async () => {
    await store.execute(sql`drop table ${store.table('queue_head')}`)
    await expect(open().publish([message('1')], { signal })).rejects.toMatchObject({
      code: 'SCHEMA_VERSION_MISMATCH',
    })
  })

  // SQLite has one writer, so publishers cannot overlap.
  if (kind === 'PostgreSQL')
    it('makes the offsets of a partition visible in order while publishers overlap', async () => {
      const queue = open({ partitions: 1 })
      await queue.publish([message('0')], { signal })
      const received: string[] = []
      await queue.subscribe({ topic: 't', group: 'g', partition: 0, prefetch: 50 }, (d) => {
        received.push(d.message.id)
        d.ack()
      })
      await until(() => received.length === 1)
      // Simulate a publisher that has been assigned an offset but has not committed yet.
      let commit!: () => void
      const committing = new Promise<void>((resolve) => {
        commit = resolve
      })
      let appended!: () => void
      const hasAppended = new Promise<void>((resolve) => {
        appended = resolve
      })
      const slow = store.transaction(async (tx) => {
        await append(tx, [message('slow')])
        appended()
        await committing
      })
      await hasAppended
      let stored = false
      const fast = queue.publish([message('fast')], { signal }).then(() => {
        stored = true
      })
      await until(async () => (await waitingBackends()) > 0)
      expect(stored).toBe(false)
      commit()
      await Promise.all([slow, fast])
      await until(() => received.length === 3)
      expect(received).toEqual(['0', 'slow', 'fast'])
    })

  async function waitingBackends(): Promise<number> {
    const [row] = await store.query<{ n: string }>(
      "select count(*) as n from pg_stat_activity where wait_event_type = 'Lock' and datname = current_database()",
    )
    return Number(row?.n)
  }

  async function storedIds(): Promise<string[]> {
    const rows = await store.query<{ message_id: string }>(
      sql`select message_id from ${store.table('queue_message')} order by message_id`,
    )
    return rows.map((r) => r.message_id)
  }

  async function age(ms: number): Promise<void> {
    await store.execute(
      sql`update ${store.table('queue_message')} set appended_at_ms = appended_at_ms - ${ms}, expires_at_ms = expires_at_ms - ${ms}`,
    )
  }
})

function message(id: string, key = 'k'): Message {
  return { id, topic: 't', key, payload: '{}', headers: {}, publishedAtMs: 1 }
}

/** Returns a key that maps to `partition` in a topic with two partitions. */
function keyOf(partition: number): string {
  for (let i = 0; ; i++) if (partitionOf(`k${i}`, 2) === partition) return `k${i}`
}
