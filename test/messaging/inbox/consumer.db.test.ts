import { describe, expect, it } from 'vitest'
import { createOutbox, startConsumer, storeQueue } from '#support/message-engines'
import { inThisRun } from '#support/stores'
import { LONG_WAIT_MS } from '#support/time/limits'
import { until } from '#support/wait'
import { memoryBroker, testMessage } from '../../../src/api/testing/index.ts'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import type { Broker, Message } from '../../../src/messaging/broker/broker.ts'
import { untilIdle } from '../idle.ts'
import { applied, apply, stores } from './stores.ts'

/** Options of a consumer that retries quickly. */
const ledger = {
  topic: 'paid',
  group: 'ledger',
  ttlMs: 10_000, // no test waits for a lease to expire
  retry: { initialDelayMs: 5, maxDelayMs: 20, maxAttempts: 3 },
  log: silentLog,
} as const

function send(broker: Broker, messages: readonly Message[]) {
  return broker.publish(messages, { signal: AbortSignal.timeout(LONG_WAIT_MS) })
}

function numbered(count: number, key: (i: number) => string | null, topic = 'paid'): Message[] {
  return Array.from({ length: count }, (_, i) =>
    testMessage({ id: `m${i}`, topic, key: key(i), payload: { i } }),
  )
}

describe.each(inThisRun(stores))('consumer on $name', ({ open }) => {
  it('handles each message once, in order within a key', async () => {
    await using opened = await open()
    const { store } = opened
    await using broker = memoryBroker({ partitions: 4 })
    await send(
      broker,
      numbered(200, (i) => `k${i % 7}`),
    )
    await using consumer = startConsumer(store, {
      broker,
      ...ledger,
      handler: (tx, { id, key, payload }) => tx.execute(apply(id, `${key}:${(payload as { i: number }).i}`)),
    })
    await untilIdle(consumer, { idleMs: 50 })
    const notes = await applied(store)
    expect(notes).toHaveLength(200)
    for (let k = 0; k < 7; k++) {
      const order = notes.filter((n) => n.startsWith(`k${k}:`)).map((n) => Number(n.split(':')[1]))
      expect(order).toEqual([...order].sort((a, b) => a - b))
    }
    expect(broker.unsettled('paid', 'ledger')).toBe(0)
    expect(consumer.stats()).toMatchObject({
      handled: 200,
      duplicates: 0,
      inFlight: 0,
      running: 0,
      partitions: 4,
    })
  })

  it('handles up to `concurrencyPerWorker` keys concurrently, but only one message per key', async () => {
    await using opened = await open()
    const { store } = opened
    await using broker = memoryBroker({ partitions: 2 })
    await send(
      broker,
      numbered(24, (i) => (i < 12 ? 'one' : null)),
    )
    const running = new Map<string, number>()
    let most = 0
    let mostOfKey = 0
    await using consumer = startConsumer(store, {
      broker,
      ...ledger,
      concurrencyPerWorker: 4,
      handler: async (_tx, { id, key }) => {
        const keyQueue = key ?? id
        running.set(keyQueue, (running.get(keyQueue) ?? 0) + 1)
        most = Math.max(
          most,
          [...running.values()].reduce((a, b) => a + b),
        )
        mostOfKey = Math.max(mostOfKey, running.get(keyQueue) ?? 0)
        if (!store.dialect.singleWriter) await until(() => most >= 4).catch(() => {})
        running.set(keyQueue, (running.get(keyQueue) ?? 1) - 1)
      },
    })
    await untilIdle(consumer, { idleMs: 50 })
    expect(consumer.stats().handled).toBe(24)
    expect(most).toBe(store.dialect.singleWriter ? 1 : 4) // on SQLite, the idempotency record locks the whole file
    expect(mostOfKey).toBe(1)
  })

  it('publishes the messages of a handler only if its attempt commits', async () => {
    await using opened = await open()
    const { store } = opened
    await using broker = memoryBroker({ partitions: 2 })
    const outbox = createOutbox(store)
    await send(
      broker,
      numbered(2, () => 'k'),
    )
    let failures = 0
    await using consumer = startConsumer(store, {
      broker,
      ...ledger,
      handler: async (tx, { id }, { attempt }) => {
        await outbox.publish(tx, { topic: 'receipt', key: 'k', payload: { for: id, attempt } })
        if (attempt === 1 && failures++ === 0) throw new Error('once')
      },
    })
    await untilIdle(consumer, { idleMs: 50 })
    const rows = await store.query<{ payload: string }>(
      'select payload from holdfast_outbox order by sequence',
    )
    expect(rows.map((r) => r.payload)).toEqual(['{"for":"m0","attempt":2}', '{"for":"m1","attempt":1}'])
  })

  it('with `block`, later messages of the key wait until the failing one is a dead letter', async () => {
    await using opened = await open()
    const { store } = opened
    await using broker = memoryBroker({ partitions: 1 })
    await send(
      broker,
      numbered(4, (i) => (i === 3 ? 'other' : 'k')),
    )
    const attempts: number[] = []
    await using consumer = startConsumer(store, {
      broker,
      ...ledger,
      handler: async (tx, { id }, { attempt }) => {
        if (id === 'm1') {
          attempts.push(attempt)
          throw new Error('never works')
        }
        await tx.execute(apply(id, `${id} after ${attempts.length}`))
      },
    })
    await untilIdle(consumer, { idleMs: 50 })
    expect(attempts).toEqual([1, 2, 3])
    const notes = await applied(store)
    expect(notes).toContain('m0 after 0')
    expect(notes).toContain('m2 after 3')
    expect(await deadLetters(store)).toEqual([
      {
        source: 'inbox/ledger',
        message_id: 'm1',
        attempts: 3,
        reason: 'never works',
        message_key: 'k',
      },
    ])
    expect(broker.unsettled('paid', 'ledger')).toBe(0)
    expect(await store.query('select 1 from holdfast_inbox_attempt')).toEqual([])
    expect(consumer.stats()).toMatchObject({ handled: 3, deadLetters: 1, retries: 2 })
  })

  it('with `skip`, later messages of the key overtake a message that waits for its retry', async () => {
    await using opened = await open()
    const { store } = opened
    await using broker = memoryBroker({ partitions: 1 })
    await send(
      broker,
      numbered(4, () => 'k'),
    )
    const seen: string[] = []
    await using consumer = startConsumer(store, {
      whileRetrying: 'skip',
      broker,
      ...ledger,
      retry: { initialDelayMs: 200, maxDelayMs: 200, maxAttempts: 3 },
      handler: async (tx, { id }, { attempt }) => {
        seen.push(id)
        if (id === 'm1' && attempt === 1) throw new Error('not yet')
        await tx.execute(apply(id, id))
      },
    })
    await untilIdle(consumer, { idleMs: 50 })
    expect(seen).toEqual(['m0', 'm1', 'm2', 'm3', 'm1'])
    expect((await applied(store)).sort()).toEqual(['m0', 'm1', 'm2', 'm3'])
    expect(await deadLetters(store)).toEqual([])
  })

  it('makes an invalid message a dead letter immediately', async () => {
    await using opened = await open()
    const { store } = opened
    await using broker = memoryBroker({ partitions: 1 })
    let runs = 0
    await send(broker, [
      { ...testMessage({ id: 'worse', topic: 'paid' }), payload: '{"total":' },
      { ...testMessage({ id: 'nul', topic: 'paid' }), payload: '"\0"' },
      { ...testMessage({ topic: 'paid' }), id: 'x'.repeat(100_000) },
      testMessage({ id: 'good', topic: 'paid', payload: { total: { amount: 1 } } }),
    ])
    await using consumer = startConsumer(store, {
      broker,
      ...ledger,
      handler: async () => {
        runs += 1
      },
    })
    await untilIdle(consumer, { idleMs: 50 })
    expect(runs).toBe(2)
    const found = (await deadLetters(store)).map((l) => [l.message_id, l.attempts, l.reason])
    expect(found).toEqual([
      ['nul', 1, expect.stringContaining('not valid JSON')],
      ['worse', 1, expect.stringContaining('not valid JSON')],
    ])
    expect(broker.unsettled('paid', 'ledger')).toBe(0)
  })

  it('handles a dead letter once for each retry request', async () => {
    await using opened = await open()
    const { store } = opened
    await using broker = memoryBroker({ partitions: 2 })
    await send(
      broker,
      numbered(1, () => 'k'),
    )
    let broken = true
    await using consumer = startConsumer(store, {
      broker,
      ...ledger,
      deadLetterPollIntervalMs: 20,
      retry: { maxAttempts: 1 },
      handler: async (tx, { id }) => {
        if (broken) throw new Error('broken')
        await tx.execute(apply(id, 'fixed'))
      },
    })
    await until(async () => (await deadLetters(store)).length === 1)
    const ask = () => store.execute('update holdfast_dead_letter set retry_requested = 1')
    broken = false
    await ask()
    await until(async () => (await applied(store)).length === 1)
    expect(await applied(store)).toEqual(['fixed'])
    expect(await deadLetters(store)).toEqual([])

    broken = true
    await send(broker, [testMessage({ id: 'm9', topic: 'paid', key: 'k' })])
    await until(async () => (await deadLetters(store)).length === 1)
    await ask()
    await until(async () => (await deadLetters(store))[0]?.attempts === 2)
    await untilIdle(consumer, { idleMs: 60 })
    expect((await deadLetters(store))[0]).toMatchObject({ attempts: 2, reason: 'broken' })
    expect(await store.query('select retry_requested from holdfast_dead_letter')).toEqual([
      { retry_requested: 0 },
    ])
  })

  it('handles a batch in one transaction, with one statement for all idempotency records', async () => {
    await using opened = await open()
    const { store } = opened
    await using broker = memoryBroker({ partitions: 1 })
    await send(
      broker,
      numbered(50, (i) => `k${i % 5}`),
    )
    const sizes: number[] = []
    await using consumer = startConsumer(store, {
      broker,
      ...ledger,
      concurrencyPerWorker: 1,
      maxBatchSize: 20,
      batchHandler: async (tx, messages) => {
        sizes.push(messages.length)
        for (const { id, key } of messages) await tx.execute(apply(id, `${key}:${id.slice(1)}`))
      },
    })
    await untilIdle(consumer, { idleMs: 50 })
    const notes = await applied(store)
    expect(notes).toHaveLength(50)
    expect(Math.max(...sizes)).toBe(20)
    for (let k = 0; k < 5; k++) {
      const order = notes.filter((n) => n.startsWith(`k${k}:`)).map((n) => Number(n.split(':')[1]))
      expect(order).toEqual([...order].sort((a, b) => a - b))
    }
  })

  it('handles messages one by one after a batch fails, so that only the bad message fails', async () => {
    await using opened = await open()
    const { store } = opened
    await using broker = memoryBroker({ partitions: 1 })
    await send(
      broker,
      numbered(20, (i) => `k${i}`),
    )
    await using consumer = startConsumer(store, {
      broker,
      ...ledger,
      batchHandler: async (tx, messages) => {
        for (const { id } of messages) {
          await tx.execute(apply(id, id))
          if (id === 'm7') throw new Error('poison')
        }
      },
    })
    await untilIdle(consumer, { idleMs: 50 })
    expect((await applied(store)).sort()).toEqual(
      numbered(20, () => null)
        .map((m) => m.id)
        .filter((id) => id !== 'm7')
        .sort(),
    )
    expect((await deadLetters(store)).map((l) => l.message_id)).toEqual(['m7'])
    expect(broker.unsettled('paid', 'ledger')).toBe(0)
  })

  it('shares the partitions with another consumer, and hands them over when it stops', async () => {
    await using opened = await open()
    const { store } = opened
    await using broker = memoryBroker({ partitions: 4 })
    const start = (name: string) =>
      startConsumer(store, {
        broker,
        ...ledger,
        owner: name,
        handler: (tx, { id }) => tx.execute(apply(id, name)),
      })
    await using first = start('first')
    await untilIdle(first, { idleMs: 20 })
    await using second = start('second')
    await until(() => first.stats().partitions === 2 && second.stats().partitions === 2)
    await send(
      broker,
      numbered(100, (i) => `k${i}`),
    )
    await Promise.all([untilIdle(first, { idleMs: 100 }), untilIdle(second, { idleMs: 100 })])
    const notes = await applied(store)
    expect(notes).toHaveLength(100)
    expect(new Set(notes).size).toBe(2)
    await first.stop()
    await until(() => second.stats().partitions === 4)
  })

  it('receives messages from an outbox through a store queue', async () => {
    await using opened = await open()
    const { store } = opened
    await using broker = storeQueue(store, { partitions: 2 })
    const outbox = createOutbox(store)
    await using relay = outbox.relay({ broker })
    await using consumer = startConsumer(store, {
      broker,
      ...ledger,
      handler: (tx, { id, payload }) => tx.execute(apply(id, String((payload as { i: number }).i))),
    })
    for (let i = 0; i < 20; i++) {
      await store.transaction((tx) => outbox.publish(tx, { topic: 'paid', key: 'k', payload: { i } }))
    }
    await until(() => relay.stats().relayed === 20 && consumer.stats().handled === 20)
    await untilIdle(consumer)
    expect(await applied(store)).toEqual(Array.from({ length: 20 }, (_, i) => String(i)))
  })
})

interface DeadLetterRow {
  readonly source: string
  readonly message_id: string
  readonly attempts: number
  readonly reason: string
  readonly message_key: string | null
}

function deadLetters(store: Parameters<typeof applied>[0]): Promise<DeadLetterRow[]> {
  return store.query<DeadLetterRow>(
    'select source, message_id, attempts, reason, message_key from holdfast_dead_letter order by message_id',
  )
}
