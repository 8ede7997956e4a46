import { createRequire } from 'node:module'
import * as api from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import { W3CTraceContextPropagator } from '@opentelemetry/core'
import { PgInstrumentation } from '@opentelemetry/instrumentation-pg'
import { MeterProvider, MetricReader } from '@opentelemetry/sdk-metrics'
import {
  InMemorySpanExporter,
  type ReadableSpan,
  SimpleSpanProcessor,
  TracerProvider,
} from '@opentelemetry/sdk-trace'
import { instrument } from 'holdfast/opentelemetry'
import { afterAll, beforeEach, expect, it, onTestFinished, vi } from 'vitest'
import { createOutbox, startConsumer, storeQueue } from '#support/message-engines'
import { campaign, fence, locksOn, twoPhaseOn } from '#support/on-store'
import { freshPool } from '#support/postgres'
import { postgres } from '#support/store-engines'
import { freshStore } from '#support/stores'
import { until } from '#support/wait'
import { aborted } from '../../../src/core/time/abort.ts'
import { after } from '../../../src/core/time/timer.ts'
import { directBroker } from '../../../src/messaging/broker/direct/direct-broker.ts'
import { backgroundGroup } from '../../../src/primitives/worker/group.ts'
import type { Store } from '../../../src/store/store.ts'
import { freshShop } from '../../api/messages/shop.ts'
import type { Hf } from '../../work/stores.ts'

class Reader extends MetricReader {
  protected async onShutdown() {}
  protected async onForceFlush() {}
}

const exporter = new InMemorySpanExporter()
const processor = new SimpleSpanProcessor({ exporter })
const reader = new Reader()
api.context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
api.propagation.setGlobalPropagator(new W3CTraceContextPropagator())
api.trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors: [processor] }))
api.metrics.setGlobalMeterProvider(new MeterProvider({ readers: [reader] }))
const pgInstrumentation = new PgInstrumentation()
// The instrumentation patches a module when it is required.
for (const name of ['pg', 'pg-pool']) createRequire(import.meta.url)(name)
// Later test files run in this process too.
afterAll(() => {
  for (const part of [pgInstrumentation, api.context, api.propagation, api.trace, api.metrics]) part.disable()
})

let hf: Hf
let store: Store
let database: string

beforeEach(async () => {
  const db = await freshStore('postgres')
  hf = db.hf
  store = db.store
  database = new URL(db.at).pathname.slice(1)
  const instrumentation = instrument(api, {
    holdfast: hf,
    timeoutMs: 120_000,
  })
  exporter.reset()
  return async () => {
    instrumentation.close()
    await db[Symbol.asyncDispose]()
  }
})

/** Returns the finished spans, except for statements that create and drop other test databases. */
const spans = () =>
  exporter
    .getFinishedSpans()
    .filter(({ attributes }) => (attributes['db.namespace'] ?? database) === database)
const labelOf = (span: ReadableSpan) => String(span.attributes['db.query.text'] ?? span.name)
const all = (label: string) => spans().filter((span) => labelOf(span) === label)

/** Waits until the span and its ancestors have ended, and returns their names. */
function pathTo(label: string): Promise<string> {
  const pathOf = (span: ReadableSpan | undefined): string => {
    if (span === undefined) throw new Error('the span has not ended')
    const parent = span.parentSpanContext?.spanId
    if (parent === undefined) return labelOf(span)
    return `${pathOf(spans().find((other) => other.spanContext().spanId === parent))} > ${labelOf(span)}`
  }
  return until(() => pathOf(all(label)[0]), { what: label })
}

function inSpan<T>(name: string, run: () => Promise<T>): Promise<T> {
  return api.trace.getTracer('test').startActiveSpan(name, (span) => run().finally(() => span.end()))
}

function publish(headers: Record<string, string> = {}, outbox = createOutbox(store)) {
  return inSpan('request', () =>
    store.transaction((tx) => outbox.publish(tx, { topic: 't', payload: 1, headers })),
  )
}

const CREATED = 'request > holdfast transaction > create t'

it('traces application work but not polling, even if the background tasks were started during a traced request', async () => {
  await using broker = storeQueue(store, { partitions: 2 })
  await using locks = locksOn(store)
  const outbox = createOutbox(store, { name: 'own' }) // the worker would move the messages of the default outbox
  const trip = hf.saga('trip', (s) => s.transaction('book', (tx) => tx.execute('select 2')))
  await using parts = await inSpan('starter', async () => {
    await locks.acquire('held', { ttlMs: 3_000 })
    await hf.worker([trip]).start()
    return backgroundGroup({
      relay: outbox.relay({ broker }),
      consumer: startConsumer(store, {
        broker,
        topic: 't',
        group: 'g',
        retry: { initialDelayMs: 1 },
        async handler(tx, _message, { attempt }) {
          if (attempt === 1) throw new RangeError('first attempt')
          await tx.query('select 1')
        },
      }),
      candidate: campaign(locks, 'e', ({ signal }) => aborted(signal), { ttlMs: 3_000 }),
    })
  })
  const renew = vi.spyOn(locks.engine, 'renew')
  const idle = async () => {
    renew.mockClear()
    await until(() => renew.mock.settledResults.filter(({ type }) => type === 'fulfilled').length >= 3)
  }
  await parts.ready
  await idle()
  expect(spans().map(labelOf)).toEqual(['holdfast lock', 'starter'])

  await publish({}, outbox)
  await inSpan('request', () => trip.run(undefined))
  expect(await pathTo('send t')).toBe(`${CREATED} > send t`)
  expect(await pathTo('select 1')).toBe(`${CREATED} > process t > holdfast transaction > select 1`)
  expect(await pathTo('select 2')).toBe('request > saga trip book do > holdfast transaction > select 2')
  expect(
    spans()
      .filter((span) => !span.parentSpanContext)
      .map(labelOf)
      .sort(),
  ).toEqual(['request', 'request', 'starter'])
  expect(all('process t')).toMatchObject([
    { status: { code: api.SpanStatusCode.ERROR }, attributes: { 'error.type': 'RangeError' } },
    {
      kind: api.SpanKind.CONSUMER,
      attributes: { 'messaging.system': 'store-queue', 'messaging.consumer.group.name': 'g' },
    },
  ])

  exporter.reset()
  const { scopeMetrics } = (await reader.collect()).resourceMetrics
  expect(scopeMetrics.flatMap(({ metrics }) => metrics.map(({ descriptor }) => descriptor.name))).toEqual(
    expect.arrayContaining([
      'messaging.client.sent.messages',
      'messaging.process.duration',
      'holdfast.message.latency',
      'holdfast.work.attempt.duration',
      'holdfast.lock.wait',
      'holdfast.queue.backlog',
    ]),
  )
  await idle()
  expect(spans().map(labelOf)).toEqual([])
})

it('traces the work of a leader and the handler of a direct broker', async () => {
  await using locks = locksOn(store)
  await using _parts = await inSpan('starter', async () =>
    backgroundGroup({
      candidate: campaign(locks, 'e', async () => void (await store.read('select 1'))),
      relay: createOutbox(store).relay({ broker: directBroker({ handle: () => store.read('select 2') }) }),
    }),
  )
  await publish()
  expect(await pathTo('select 1')).toBe('holdfast transaction > select 1')
  expect(await pathTo('select 2')).toBe(`${CREATED} > holdfast transaction > select 2`)
})

it('links a batch to the traces of its messages, and keeps a given traceparent', async () => {
  await using broker = storeQueue(store, { partitions: 1 })
  const given = 'ab'.repeat(16)
  for (let i = 0; i < 4; i++) await publish({ traceparent: `00-${given}-${'cd'.repeat(8)}-01` })
  await using relay = createOutbox(store).relay({ broker })
  await expect.poll(() => relay.stats().relayed).toBe(4)
  await using _consumer = startConsumer(store, {
    broker,
    topic: 't',
    group: 'g',
    concurrencyPerWorker: 1,
    batchHandler: async () => {},
  })
  const batch = await until(() => all('process t').find(({ links }) => links.length > 1))
  expect(batch.parentSpanContext).toBeUndefined()
  expect(batch.links.map(({ context }) => context.traceId)).toEqual(
    Array(batch.attributes['messaging.batch.message_count']).fill(given),
  )
})

it('traces two-phase commit and fences under the active span', async () => {
  await using twoPhase = twoPhaseOn(store, { participants: { store } })
  await inSpan('request', () =>
    twoPhase.run([store], ([tx]) => fence(tx, { resource: 'r', token: 1n, holder: 'h' })),
  )
  expect(await pathTo('holdfast fence')).toMatch(/^request > holdfast two-phase > .*holdfast fence$/)
})

it('traces consumer.handle under the active span', async () => {
  const { orders } = await freshShop('postgres')
  const value = JSON.stringify({ type: 'placed', data: { id: 'a', n: 1 } })
  await inSpan('request', () => orders.consumer('c', { placed() {} }).handle({ id: '1', value }))
  expect(await pathTo('process orders')).toBe('request > process orders')
})

it('runs a call even if the SDK throws', async () => {
  const onStart = vi.spyOn(processor, 'onStart').mockImplementationOnce(() => {
    throw new Error('broken processor')
  })
  onTestFinished(() => onStart.mockRestore())
  expect(await store.query('select 1 as n')).toEqual([{ n: 1 }])
})

it('rolls back if the instrumentation adds comments to statements', async () => {
  pgInstrumentation.setConfig({ addSqlCommenterCommentToQueries: true })
  onTestFinished(() => pgInstrumentation.setConfig({}))
  await using db = await freshPool()
  await db.pool.query('create table t (n integer)')
  const failing = postgres(db.pool, { prepare: false }).transaction(async (tx) => {
    await tx.execute('insert into t values (1)')
    throw new Error('roll back')
  })
  await expect(failing).rejects.toThrow('roll back')
  expect((await db.pool.query('select n from t')).rows).toEqual([])
})

it('does not run a long timer in the context of the request that set it', async () => {
  const active = await inSpan('request', () => {
    return new Promise((resolve) => after(store.clock, 1_000, () => resolve(api.trace.getActiveSpan())))
  })
  expect(active).toBeUndefined()
})
