/**
 * Rebuilds a read model from a million stored events, in the worker that also runs the topic's live consumer. Shows how
 * much that slows the live events down, and whether the worker's memory grows.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { holdfast, type OwnTransaction, type StandardSchemaV1, sql } from 'holdfast'
import type { Bench, BenchOptions } from '../lib/bench.ts'
import { atLeast, atMost, median, type Sample, toRows } from '../lib/report.ts'
import { withDatabase } from '../lib/server.ts'

const PUBLISHERS = 8
const LIVE_EVENTS = 3_000
const CHUNK = 5_000

setFlagsFromString('--expose-gc')
const collectGarbage: () => void = runInNewContext('gc')

const number: StandardSchemaV1<number> = {
  '~standard': { version: 1, vendor: 'bench', validate: (value) => ({ value: value as number }) },
}

export const bench: Bench = {
  async run(options) {
    const samples = await withDatabase(options.serverUrl, (url) => measure(url, options))
    const value = (metric: string, system: string) =>
      median(samples.filter((one) => one.metric === metric && one.system === system).map((one) => one.value))
    const targets = [
      atLeast('history.liveRate.vsAlone', value('live', 'during a rebuild') / value('live', 'alone'), 0.5),
      atMost('history.heap.endVsStart', value('heap', 'at the end') / value('heap', 'after a tenth'), 1.2),
    ]
    return { bench: 'history', rows: toRows(samples), targets }
  },
}

async function measure(url: string, { rounds, scale, progress }: BenchOptions): Promise<Sample[]> {
  const stored = Math.ceil((1_000_000 * scale) / CHUNK) * CHUNK
  const hf = holdfast(url)
  await hf.migrate()
  await hf.transaction((tx) => tx.execute('create table copy (consumer text, n integer)'))
  const sales = hf.topic('sales', {
    events: { paid: number },
    key: (n) => `k${n % 1_000}`,
    retentionMs: false,
  })
  const handled = { live: 0, rebuild: 0 }
  const handlersOf = (name: keyof typeof handled) => ({
    async paid(tx: OwnTransaction, n: number) {
      await tx.execute(sql`insert into copy values (${name}, ${n})`)
      handled[name]++
    },
  })
  const live = sales.consumer('live', handlersOf('live'))
  const rebuild = sales.consumer('rebuild', handlersOf('rebuild'), { from: 'beginning' })

  progress(`storing ${stored} events`)
  const skipping = hf.worker([sales.batchConsumer('live', () => {}, { maxBatchSize: 256 })])
  await skipping.start()
  for (let first = 0; first < stored; first += CHUNK) {
    const events = Array.from({ length: CHUNK }, (_, n) => ({ type: 'paid' as const, data: first + n }))
    await sales.publishMany(hf, events)
  }
  await skipping.stop()
  await skipping.drain()

  const samples: Sample[] = []
  let published = 0
  async function measureLive(system: string): Promise<void> {
    const [end, startMs] = [published + Math.ceil(LIVE_EVENTS * scale), performance.now()]
    const count = end - published
    const publish = async () => {
      while (published < end) await sales.publish(hf, 'paid', stored + published++)
    }
    await Promise.all(Array.from({ length: PUBLISHERS }, publish))
    while (handled.live < published) await sleep(5)
    samples.push({
      system,
      metric: 'live',
      unit: '1/s',
      value: (count / (performance.now() - startMs)) * 1_000,
    })
  }
  async function measureHeap(system: string, count: number): Promise<void> {
    while (handled.rebuild < count) await sleep(50)
    collectGarbage()
    samples.push({ system, metric: 'heap', unit: 'MB', value: process.memoryUsage().heapUsed / 1e6 })
  }

  progress('live events alone')
  const before = hf.worker([live])
  await before.start()
  await measureLive('warming up')
  for (let round = 0; round < rounds; round++) await measureLive('alone')
  await before.stop()

  progress('live events during the rebuild')
  const startMs = performance.now()
  const starting = hf.worker([live, rebuild]).start()
  await measureLive('while the rebuild starts')
  await starting
  for (let round = 0; round < rounds; round++) await measureLive('during a rebuild')
  await measureHeap('after a tenth', stored / 10)
  await measureHeap('at the end', stored + published)
  const perSecond = (handled.rebuild / (performance.now() - startMs)) * 1_000
  await hf.close()
  return [...samples, { system: 'default consumer', metric: 'rebuild', unit: '1/s', value: perSecond }]
}
