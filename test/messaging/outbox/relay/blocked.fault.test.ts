/**
 * Work that cannot proceed does not delay other work. All keys of a test share one partition.
 * @module-tag slow
 */

import { describe, expect, it, vi } from 'vitest'
import { createOutbox, type TestRelayOptions } from '#support/message-engines'
import { storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { silentLog } from '../../../../src/core/diagnostics/log.ts'
import { HoldfastError } from '../../../../src/core/errors/errors.ts'
import { deferred } from '../../../../src/core/time/deferred.ts'
import type { Message } from '../../../../src/messaging/broker/broker.ts'
import { directBroker } from '../../../../src/messaging/broker/direct/direct-broker.ts'
import { partitionOf } from '../../../../src/messaging/broker/partition.ts'
import type { OutboundMessage } from '../../../../src/messaging/outbox/message.ts'
import { OUTBOX_PARTITIONS } from '../../../../src/messaging/outbox/partitions.ts'
import { sql } from '../../../../src/store/sql/sql.ts'
import type { Store } from '../../../../src/store/store.ts'
import { relayAll } from '../../idle.ts'
import { countRows, neighbor, useStore } from '../stores.ts'

describe.each(storeKinds)('blocked work on %s', (kind) => {
  let store: Store
  useStore(kind, (opened) => {
    store = opened.store
  })

  const [bad, good] = [neighbor('bad'), neighbor('good')]
  const range = (count: number): number[] => [...Array(count).keys()]
  const publish = (count: number, of: (n: number) => Partial<OutboundMessage>) =>
    store.transaction(async (tx) => {
      const outbox = createOutbox(store)
      for (const n of range(count)) await outbox.publish(tx, { topic: 't', payload: n, ...of(n) })
    })
  const start = (handle: (message: Message) => unknown, more: Partial<TestRelayOptions> = {}) =>
    createOutbox(store).relay({
      broker: directBroker({ handle, timeoutMs: 600_000 }),
      retry: { initialDelayMs: 5, maxDelayMs: 20, maxAttempts: 1_000_000 },
      ttlMs: 60_000,
      log: silentLog,
      ...more,
    })
  const relayAllTo = (handle: (message: Message) => unknown) =>
    relayAll(store, createOutbox(store), {
      broker: directBroker({ handle }),
      retry: { initialDelayMs: 600_000, maxDelayMs: 600_000 },
      log: silentLog,
    })
  const stats = () => createOutbox(store).stats()
  const emptied = () =>
    until(async () => (await stats()).backlog + (await countRows(store, 'outbox_key_queue')) === 0)

  it('parks the backlog of a rejected key, and sends it in order while more messages arrive', async () => {
    let isRefused = true
    const seen: number[] = []
    await publish(3_000, () => ({ key: bad }))
    await using _relay = start(({ payload }) => {
      if (isRefused) throw new Error('refused')
      seen.push(Number(payload))
    })
    await until(async () => (await countRows(store, 'outbox')) === 0)
    expect(await stats()).toMatchObject({ backlog: 3_000, parked: 3_000 })
    isRefused = false
    for (const n of range(300)) await publish(1, () => ({ key: bad, payload: 3_000 + n }))
    await emptied()
    expect(seen).toEqual(range(3_300))
  })

  it('sends another topic while thousands of keys are rejected', async () => {
    await publish(3_000, (n) => ({ topic: 'new', key: neighbor(`k${n}`) }))
    await publish(5, () => ({ key: good }))
    const refuse = ({ topic }: Message) =>
      topic === 'new' ? Promise.reject(new Error('no queue')) : undefined
    expect((await relayAllTo(refuse)).relayed).toBe(5)
    expect(await stats()).toMatchObject({ backlog: 3_000, parked: 3_000 })
  })

  it('publishes a recovered key ahead of keys that keep failing', async () => {
    await publish(1_000, () => ({ key: good }))
    await publish(500, (n) => ({ key: neighbor(`k${n}`) }))
    let hasRecovered = false
    const handle = ({ key }: Message): void => {
      if (key !== good || !hasRecovered) throw new Error('refused')
    }
    expect((await relayAllTo(handle)).retries).toBe(501)
    hasRecovered = true
    await store.execute(sql`update ${store.table('outbox_key_queue')} set due_at_ms = 1`)
    await using relay = start(handle)
    await until(() => relay.stats().relayed === 1_000)
    expect(relay.stats().retries).toBeLessThan(1_000)
  })

  it.each([
    ['small', 'failing', 1, 1],
    ['small', 'recovering', 1, 0],
    ['large', 'failing', 900_000, 1],
    ['large', 'recovering', 900_000, 0],
  ])(
    "retries a %s message of a %s key without waiting for another key's backlog of large messages",
    async (_size, _state, bytes, dueAtMs) => {
      await publish(24, (n) => ({ key: bad, id: `m${n}`, payload: 'x'.repeat(n % 4 === 3 ? 1 : 900_000) }))
      await publish(1, () => ({ key: good, id: 'other', payload: 'x'.repeat(bytes) }))
      let isRefused = true
      const seen: string[] = []
      const handle = ({ id }: Message): void => {
        if (isRefused) throw new Error('refused')
        seen.push(id)
      }
      await relayAllTo(handle)
      isRefused = false
      await store.execute(
        sql`update ${store.table('outbox_key_queue')} set due_at_ms = case when key_queue = ${`key/${bad}`} then 0 else ${dueAtMs} end`,
      )
      expect((await relayAllTo(handle)).relayed).toBe(25)
      expect(seen.indexOf('other')).toBeLessThan(12) // the other key does not wait for all 24 messages
      expect(seen.filter((id) => id !== 'other')).toEqual(range(24).map((n) => `m${n}`))
    },
  )

  it('sends other keys while a retry hangs', async () => {
    const end = deferred<void>()
    let attempts = 0
    await publish(1, () => ({ key: bad }))
    await using relay = start(({ key }) => {
      if (key === bad) return ++attempts === 1 ? Promise.reject(new Error('refused')) : end.promise
      return undefined
    })
    await until(() => attempts === 2)
    await publish(5, () => ({ key: good }))
    await until(() => relay.stats().relayed === 5)
    end.resolve()
    await emptied()
  })

  it('sends other keys while the messages of one key become dead letters', async () => {
    await publish(1_000, () => ({ key: bad }))
    await publish(1, () => ({ key: good }))
    const tried: unknown[] = []
    const refuse = ({ key }: Message): void => {
      tried.push(key)
      if (key === bad) throw new HoldfastError('MESSAGE_INVALID', { reason: 'never' })
    }
    await using _relay = start(refuse, { batchSize: 100 })
    await until(() => tried.includes(good))
    // This also fails if the relay blocks the event loop, because `until` then returns too late.
    expect(tried.length).toBeLessThan(500)
  })

  it('reads on in a backlog at once, although a poll has meanwhile found the other partitions empty', async () => {
    await publish(200, () => ({ key: good }))
    let nowMs = store.clock.monotonic()
    using _clock = vi.spyOn(store.clock, 'monotonic').mockImplementation(() => nowMs)
    const advanceUntil = (isReached: () => boolean) => until(() => isReached() || void nowMs++)
    const resume = deferred<void>()
    const seen: unknown[] = []
    await using relay = start(({ payload }) => seen.push(payload) && resume.promise, { batchSize: 100 })
    await advanceUntil(() => seen.length === 1)
    const { emptyReads } = relay.stats()
    await advanceUntil(() => relay.stats().emptyReads > emptyReads)
    // The clock now stands still, so the pause after that empty read never ends.
    resume.resolve()
    await expect.poll(() => seen.map(Number)).toEqual(range(200))
  })

  it('sends a new message ahead of a burst of delayed ones, however slow the broker is', async () => {
    await publish(2_000, () => ({ key: bad, delayMs: 1 }))
    const elsewhere = range(100)
      .map(String)
      .find((key) => partitionOf(key, OUTBOX_PARTITIONS) !== partitionOf(bad, OUTBOX_PARTITIONS)) as string
    const resume = deferred<void>()
    const seen: unknown[] = []
    await using relay = start(({ key }) => key === elsewhere || (seen.push(key) && resume.promise))
    await until(() => seen.length === 1)
    // Give the relay five rounds in which it could move more of the delayed messages. To detect each round,
    // publish a delayed message in another partition and wait until it arrives.
    for (const n of range(5)) {
      await publish(1, () => ({ key: elsewhere, delayMs: 1 }))
      await until(() => relay.stats().relayed > n)
    }
    const delayed = await countRows(store, 'outbox_later')
    await publish(1, () => ({ key: good }))
    resume.resolve()
    await until(() => seen.length === 2_001)
    expect(delayed).toBeGreaterThanOrEqual(1_800)
    expect(seen.indexOf(good)).toBeLessThanOrEqual(200)
  })

  it('retries large payloads, and continues if an operator deletes the first parked message', async () => {
    const text = 'x'.repeat(900_000)
    await publish(12, (n) => ({ key: bad, id: `m${n}`, payload: text }))
    const seen: string[] = []
    await using _relay = start(({ id, payload }) => {
      if (id === 'm0') throw new Error('refused')
      seen.push(`${id} ${payload.length}`)
    })
    await until(async () => (await stats()).parked === 12)
    await store.execute(sql`delete from ${store.table('outbox_parked')} where message_id = 'm0'`)
    await emptied()
    expect(seen).toEqual(range(11).map((n) => `m${n + 1} 900002`))
  })
})
