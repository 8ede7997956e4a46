/** Measures whether messages that cannot be delivered increase the latency of messages with other keys. */
import { setTimeout as sleep } from 'node:timers/promises'
import { directBroker, silentLog } from 'holdfast'
import { holdfast } from 'holdfast/pg'
import type { Pool } from 'pg'
import type { BenchOptions } from '../lib/bench.ts'
import { until } from '../lib/clients.ts'
import { atMost, pairedRatio, quantile, type Sample } from '../lib/report.ts'
import { openPool, withDatabase } from '../lib/server.ts'
import { benchTopic } from '../lib/topic.ts'

interface Scenario {
  readonly name: string
  /** The point at which latency is measured: the relay's broker, or the handler of a consumer. */
  readonly end: 'relay' | 'consumer'
  readonly count: number
  readonly message?: (n: number) => {
    readonly key: string
    readonly topic?: 'new'
    readonly delayMs?: number
  }
}

const HOUR_MS = 3_600_000

const SCENARIOS: readonly Scenario[] = [
  { name: 'undisturbed', end: 'relay', count: 0 },
  { name: 'waitingKey', end: 'relay', count: 200_000, message: () => ({ key: 'bad' }) },
  { name: 'refusedTopic', end: 'relay', count: 50_000, message: (n) => ({ topic: 'new', key: `bad${n}` }) },
  {
    name: 'delayedBurst',
    end: 'relay',
    count: 200_000,
    message: (n) => ({ key: `later${n % 500}`, delayMs: HOUR_MS }),
  },
  { name: 'undisturbed', end: 'consumer', count: 0 },
  { name: 'failingKey', end: 'consumer', count: 20_000, message: () => ({ key: 'bad' }) },
]

export async function standstill(options: BenchOptions): Promise<Sample[]> {
  const samples: Sample[] = []
  for (const scenario of SCENARIOS) {
    const value = await withDatabase(options.serverUrl, (url) => measure(url, scenario, options.scale))
    options.progress(`${metricOf(scenario)}: ${scenario.name}: ${value.toFixed(2)} ms`)
    samples.push({ system: scenario.name, metric: metricOf(scenario), unit: 'ms', value })
  }
  return samples
}

export function standstillTargets(samples: readonly Sample[]) {
  return SCENARIOS.filter(({ count }) => count > 0).map((scenario) =>
    atMost(
      `outbox.standstill.${scenario.name}`,
      pairedRatio(samples, metricOf(scenario), scenario.name, 'undisturbed'),
      3,
    ),
  )
}

function metricOf({ end }: Scenario): string {
  return `p99 of healthy keys at the ${end}`
}

/**
 * Sends 200 deliverable messages per second. Returns their p99 latency, measured from the start of the
 * transaction until the handler runs.
 */
async function measure(url: string, { end, count, message }: Scenario, scale: number): Promise<number> {
  const pool = openPool(url, 20)
  const handledAt = new Map<string, number>()
  const handle = ({ id, key }: { id: string; key: string | null }): void => {
    if (key?.startsWith('bad')) throw new Error('refused')
    if (key?.startsWith('good')) handledAt.set(id, performance.now())
  }
  const hf = holdfast(pool, {
    log: silentLog,
    ...(end === 'relay' && { broker: () => directBroker({ handle }) }),
  })
  await hf.migrate()
  const topics = { t: benchTopic(hf, 't'), new: benchTopic(hf, 'new') }
  const consumer = topics.t.consumer('g', { sent: (_tx, _data, event) => handle(event) })
  await hf.worker(end === 'consumer' ? [consumer] : []).start()

  async function sendHealthy(total: number): Promise<number[]> {
    handledAt.clear()
    const sentAt: Promise<[string, number]>[] = []
    for (let n = 0; n < total; n++) {
      const atMs = performance.now()
      const sent = hf.transaction((tx) => topics.t.publish(tx, 'sent', { key: `good${n}`, value: n }))
      sentAt.push(sent.then(({ id }) => [id, atMs]))
      await sleep(5)
    }
    await until('the healthy messages', () => handledAt.size === total, 300_000)
    return (await Promise.all(sentAt)).map(([id, atMs]) => (handledAt.get(id) as number) - atMs)
  }

  try {
    for (let first = 0; first < count * scale; first += 1_000)
      await hf.transaction(async (tx) => {
        for (let n = first; n < first + 1_000; n++) {
          const { topic = 't', key = '', delayMs } = message?.(n) ?? {}
          await topics[topic].publish(tx, 'sent', { key, value: n }, { delayMs })
        }
      })
    // Warm up until the relay has read past the blocked messages in every partition.
    await sendHealthy(200)
    await makeDue(pool)
    return quantile(await sendHealthy(Math.round(1_000 * scale)), 0.99)
  } finally {
    await hf.close()
    await pool.end()
  }
}

/**
 * Makes all delayed messages due at the same time, and waits until then. The wait lets the database finish
 * writing the update.
 */
async function makeDue(pool: Pool): Promise<void> {
  const dueAtMs = Date.now() + 15_000
  const { rowCount } = await pool.query('update holdfast.holdfast_outbox_later set due_at_ms = $1', [dueAtMs])
  await pool.query('vacuum holdfast.holdfast_outbox_later')
  // Filling the tables has left dirty pages and used up the spare WAL files. Without a checkpoint, flushing
  // those pages or creating a WAL file would stall every COMMIT for about 100 ms during the measurement.
  await pool.query('checkpoint')
  if (rowCount !== 0) await sleep(Math.max(0, dueAtMs - Date.now()))
}
