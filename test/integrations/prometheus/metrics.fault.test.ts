import { describe, expect, it, vi } from 'vitest'
import { createOutbox, startConsumer, storeQueue } from '#support/message-engines'
import { hfOn, locksOn } from '#support/on-store'
import { openStoreAt } from '#support/store-at'
import { freshStore, storeKinds } from '#support/stores'
import { tcpProxy } from '#support/tcp-proxy'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import { createMetrics } from '../../../src/integrations/prometheus/index.ts'
import { startWorker } from '../../work/stores.ts'

const FRESH = { refreshIntervalMs: 0, timeoutMs: 120_000 }

function parse(text: string): Record<string, number> {
  return Object.fromEntries(
    [...text.matchAll(/^holdfast_(.*) (\S+)$/gm)].map(([, name, value]) => [name, Number(value)]),
  )
}

describe.each(storeKinds)('metrics on %s', (kind) => {
  it('reports messages, sagas and locks', async () => {
    await using db = await freshStore(kind)
    const { hf, store } = db
    using metrics = createMetrics(hfOn(store), FRESH)
    const read = async () => parse(await metrics())
    const outbox = createOutbox(store)
    for (const payload of ['good', 'bad'])
      await store.transaction((tx) => outbox.publish(tx, { topic: 't', payload }))
    await store.execute('update holdfast_outbox set published_at_ms = published_at_ms - 61000')
    const trip = hf.saga('trip', (s) => s.step('book', () => 1))
    await trip.start(hf, undefined)
    const before = await read()
    expect(before).toMatchObject({
      store_up: 1,
      'outbox_backlog{outbox="default",state="ready"}': 2,
      'work{name="trip",state="queued"}': 1,
    })
    expect(before['outbox_lag_seconds{outbox="default",state="ready"}']).toBeGreaterThan(60)

    await using broker = storeQueue(store, { partitions: 2 })
    await broker.declare({ topic: 't', group: 'absent' })
    await using _relay = outbox.relay({ broker })
    await using _consumer = startConsumer(store, {
      broker,
      topic: 't',
      group: 'g',
      retry: { maxAttempts: 2, initialDelayMs: 1 },
      async handler(_tx, { payload }) {
        if (payload === 'bad') throw new Error('bad')
      },
    })
    // A worker would move the messages a second time if they were still in the outbox.
    await expect.poll(() => outbox.stats()).toMatchObject({ backlog: 0 })
    await using _worker = await startWorker(hf, [trip])
    await using locks = locksOn(store)
    await locks.acquire('a', { ttlMs: 120_000 })
    await locks.tryAcquire('a')
    const lock = `engine="${locks.engine.name}",mode="exclusive"`
    await expect.poll(read).toMatchObject({
      'outbox_backlog{outbox="default",state="ready"}': 0,
      'queue_backlog{topic="t",group="absent"}': 2,
      'relay_attempts_total{outbox="default",topic="t",outcome="stored"}': 2,
      'handler_attempts_total{topic="t",group="g",outcome="handled"}': 1,
      'handler_attempts_total{topic="t",group="g",outcome="failed"}': 2,
      'handler_duration_seconds_count{topic="t",group="g"}': 3,
      'message_latency_seconds_bucket{topic="t",group="g",le="60"}': 0,
      'message_latency_seconds_bucket{topic="t",group="g",le="3600"}': 1,
      'dead_letters{source="inbox/g"}': 1,
      'work_recently_ended{name="trip",state="completed"}': 1,
      'work_attempt_duration_seconds_count{name="trip",phase="do",outcome="done"}': 1,
      [`lock_wait_seconds_count{${lock},outcome="acquired"}`]: 1,
      [`lock_wait_seconds_count{${lock},outcome="busy"}`]: 1,
    })
  })

  it('limits series and escapes labels', async () => {
    await using db = await freshStore(kind)
    using metrics = createMetrics(hfOn(db.store), { ...FRESH, maxSeries: 1 })
    for (const name of ['a"\\\n', 'b', 'c']) {
      await db.store.transaction((tx) =>
        createOutbox(db.store, { name }).publish(tx, { topic: 't', payload: 1 }),
      )
      await metrics()
    }
    expect(parse(await metrics())).toMatchObject({
      store_up: 1,
      'outbox_backlog{outbox="a\\"\\\\\\n",state="ready"}': 1,
      'outbox_backlog{overflow="true"}': 2,
    })
  })

  it('reports a stuck saga even if queued sagas reach maxRows and another query fails', async () => {
    await using db = await freshStore(kind)
    using metrics = createMetrics(hfOn(db.store), { ...FRESH, maxRows: 2 })
    for (const id of 'abcd') await db.hf.saga('s', async () => {}).start(db.hf, undefined, { id })
    await db.store.execute("update holdfast_work set phase = 'stuck' where id = 'd'")
    await db.store.execute('drop table holdfast_outbox')
    expect(parse(await metrics())).toMatchObject({
      store_up: 0,
      'store_truncated{query="work"}': 1,
      'work{name="s",state="queued"}': 2,
      'work{name="s",state="stuck"}': 1,
    })
  })
})

it('reads the store once for several scrapes', async () => {
  await using db = await freshStore('sqlite', { isMigrated: false })
  using metrics = createMetrics(hfOn(db.store), { ...FRESH, refreshIntervalMs: 600_000 })
  const transaction = vi.spyOn(db.store, 'transaction')
  await Promise.all([metrics(), metrics()])
  await metrics()
  expect(transaction).toHaveBeenCalledOnce()
})

it('returns counters but no stale gauges while the database is unresponsive or down', async () => {
  await using db = await freshStore('postgres')
  const url = new URL(db.at)
  await using proxy = await tcpProxy({ target: { host: url.hostname, port: Number(url.port) } })
  url.host = `${proxy.host}:${proxy.port}`
  await using behind = openStoreAt(url.href)
  const warn = vi.fn()
  using metrics = createMetrics(hfOn(behind.store), {
    refreshIntervalMs: 0,
    timeoutMs: 1_000,
    log: { ...silentLog, warn },
  })
  await using locks = locksOn(db.store)
  await locks.acquire('a')
  await db.hf.saga('s', async () => {}).start(db.hf, undefined)
  await expect.poll(metrics).toContain('holdfast_work{')
  proxy.blackHole()
  const silent = await metrics()
  proxy.refuse()
  proxy.cut()
  for (const text of [silent, await metrics()]) {
    expect(parse(text).store_up).toBe(0)
    expect(text).toContain('holdfast_lock_wait_seconds_count{')
    expect(text).not.toContain('holdfast_work{')
  }
  expect(warn).toHaveBeenCalled()
  proxy.heal()
  await expect.poll(async () => parse(await metrics()).store_up).toBe(1)
})
