import { setTimeout as sleep } from 'node:timers/promises'
import { databaseBroker } from 'holdfast'
import { createStudio } from 'holdfast/admin'
import { holdfast } from 'holdfast/pg'
import type { Pool } from 'pg'
import type { Bench, BenchOptions } from '../lib/bench.ts'
import { until } from '../lib/clients.ts'
import { atMost, pairedRatio, quantile, type Sample, toRows } from '../lib/report.ts'
import { openPool, withDatabase } from '../lib/server.ts'
import { benchTopic, readValue } from '../lib/topic.ts'
import { FILTERED, fill, type Read, SEARCHES, VIEWS } from './fill.ts'

type Hf = ReturnType<typeof holdfast>

const REQUESTS = 21
const POLL_MS = 3_000
const MESSAGES_PER_SECOND = 200
/** The number of polls. It is high enough that the studio has to read a large table again. */
const POLLS = 7
const LATENCY = 'outbox: publish to broker, p99'

/** The studio shares the process and the pool with the outbox, as it does if an application mounts it. */
export const bench: Bench = {
  run: (options) =>
    withDatabase(options.serverUrl, async (url) => {
      const pool = openPool(url, 10)
      try {
        const hf = holdfast(pool)
        await hf.migrate()
        options.progress('filling the tables')
        await fill(pool, Math.ceil(options.scale * 1_000) * 1_000)
        const reads = toRows(await measureReads(hf, options))
        const outbox = LATENCY.includes(options.only ?? '') ? await measureOutbox(pool, options) : []
        const targets = [
          atMost('studio.slowestReadMs', Math.max(...reads.map(({ median }) => median)), 100),
          atMost('studio.outboxP99', pairedRatio(outbox, LATENCY, 'ten pages', 'no page'), 1.1),
        ]
        return {
          bench: 'studio',
          rows: [...reads, ...toRows(outbox)],
          targets: targets.filter(({ value }) => Number.isFinite(value)),
        }
      } finally {
        await pool.end()
      }
    }),
}

function openStudio(hf: Hf, redact?: (value: unknown) => unknown): (read: Read) => Promise<void> {
  const handler = createStudio<Request>(hf, { authorize: () => 'bench', redact })
  return async ([read, input]) => {
    const query = new URLSearchParams({ read, ...(input !== undefined && { input: JSON.stringify(input) }) })
    const response: Response = await handler(new Request(`http://localhost/?${query}`))
    const text = await response.text()
    if (!response.ok || /could not (read|search)/i.test(text)) throw new Error(`${read}: ${text}`)
  }
}

/** Creates a new studio for each request, so that no response comes from the cache. */
async function measureReads(hf: Hf, { rounds, only = '' }: BenchOptions): Promise<Sample[]> {
  const samples: Sample[] = []
  for (let round = 0; round < rounds; round++)
    for (const [system, reads, redact] of [
      ['studio', { ...VIEWS, ...FILTERED, ...SEARCHES }, undefined],
      ['with redact', SEARCHES, (value: unknown) => ({ ...(value as object), card: '' })],
    ] as const)
      for (const [name, read] of Object.entries(reads)) {
        const metric = `${name}, p95`
        if (!metric.includes(only)) continue
        const times: number[] = []
        for (let i = 0; i < REQUESTS; i++) {
          const startMs = performance.now()
          await openStudio(hf, redact)(read)
          times.push(performance.now() - startMs)
        }
        samples.push({ system, metric, unit: 'ms', value: quantile(times, 0.95) })
      }
  return samples
}

async function measureOutbox(pool: Pool, { rounds, progress }: BenchOptions): Promise<Sample[]> {
  const shared = holdfast(pool, { schema: 'queue' })
  await shared.migrate()
  const broker = databaseBroker(shared)
  const publish = broker.publish.bind(broker)
  const arrived: number[] = []
  broker.publish = async (batch, options) => {
    const results = await publish(batch, options)
    for (const { payload } of batch) arrived.push(performance.now() - Number(readValue(payload)))
    return results
  }
  const hf = holdfast(pool, { broker: () => broker })
  const topic = benchTopic(hf, 'live')
  await hf.worker([]).start()

  /**
   * Publishes messages while each page polls once, and returns their latencies. Latency starts at the planned
   * publish time, so it includes the time during which the event loop was blocked.
   */
  async function turn(pages: readonly Read[], get = openStudio(hf)): Promise<number[]> {
    const work: Promise<unknown>[] = pages.map((read, i) =>
      sleep((i * POLL_MS) / pages.length).then(() => get(read)),
    )
    const count = (MESSAGES_PER_SECOND * POLL_MS) / 1_000
    const startMs = performance.now()
    for (let i = 0; i < count; i++) {
      const dueMs = startMs + (i * POLL_MS) / count
      if (dueMs > performance.now()) await sleep(dueMs - performance.now())
      work.push(hf.transaction((tx) => topic.publish(tx, 'sent', { key: `k${i}`, value: dueMs })))
    }
    await Promise.all(work)
    await until('the relay', () => arrived.length >= count, 30_000)
    return arrived.splice(0)
  }

  const views = Object.values(VIEWS)
  const variants: Record<string, readonly Read[]> = {
    'no page': [],
    'ten pages': views,
    'ten pages of "now"': views.map(() => ['now']),
  }
  const samples: Sample[] = []
  try {
    await turn(views)
    for (let round = 1; round <= rounds; round++) {
      for (const [system, pages] of Object.entries(variants)) {
        const get = openStudio(hf)
        const times: number[] = []
        for (let i = 0; i < POLLS; i++) times.push(...(await turn(pages, get)))
        samples.push({ system, metric: LATENCY, unit: 'ms', value: quantile(times, 0.99) })
      }
      progress(`round ${round} of the outbox is done`)
    }
    return samples
  } finally {
    await hf.close()
  }
}
