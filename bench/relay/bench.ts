/**
 * Compares the relay with a hand-written outbox, up to the broker's confirmation. CPU time is that of Node,
 * PostgreSQL and the broker together. The two systems take turns, after one round that only warms up.
 *
 * - `live`: eight clients commit one event per transaction, as fast as they can. The cost includes that transaction.
 * - `200 a second`: the same at a fixed rate. The latency runs from the start of the transaction.
 * - `backlog`: the relay starts after all events are committed. The cost includes its start.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { deferred } from '../../src/core/time/deferred.ts'
import { openRunFolder } from '../../test/support/run-folder.ts'
import type { Bench, BenchOptions } from '../lib/bench.ts'
import { Ledger } from '../lib/clients.ts'
import { atMost, median, pairedRatio, type Sample, toRows } from '../lib/report.ts'
import { openPool, withDatabase } from '../lib/server.ts'
import { cpuOfGroup, cpuOfServer } from '../lib/server-cpu.ts'
import { readValue } from '../lib/topic.ts'
import { BROKERS, type BrokerSetup } from './brokers.ts'
import { byHand, type Outbox, onHoldfast } from './outboxes.ts'

/** The number of events in one turn. */
const LOADS = { live: 2_000, '200 a second': 400, backlog: 10_000 }
type Load = keyof typeof LOADS

const CLIENTS = 8
const PACED_INTERVAL_MS = 5
const BACKLOG_PER_TRANSACTION = 100
/** An event that is not confirmed after this time counts as lost. */
const DEADLINE_MS = 120_000

export const bench: Bench = {
  async run(options) {
    openRunFolder() // stops the servers if the benchmark is interrupted
    const samples: Sample[] = []
    for (const [name, setup] of Object.entries(BROKERS))
      samples.push(...(await withDatabase(options.serverUrl, (url) => compare(name, setup, url, options))))
    const targets = Object.keys(BROKERS).map((name) =>
      atMost(
        `relay.${name}.live.cpuVsByHand`,
        pairedRatio(samples, `${name}, live: cpu`, 'holdfast', 'by hand'),
        2,
      ),
    )
    return { bench: 'relay', rows: toRows(samples), targets: targets.filter(({ value }) => value > 0) }
  },
}

async function compare(
  name: string,
  setup: BrokerSetup,
  url: string,
  { rounds, scale, only = '', progress }: BenchOptions,
): Promise<Sample[]> {
  const loads = (Object.keys(LOADS) as Load[]).filter((load) => `${name}, ${load}`.includes(only))
  if (loads.length === 0) return []
  await using cleanup = new AsyncDisposableStack()
  const server = await setup.start()
  if (server === undefined)
    throw new Error(
      `cannot start ${name}; install it (see bench/README.md), or select another broker with --only`,
    )
  cleanup.defer(server.kill)
  const clients = await setup.connect(server.url)
  cleanup.defer(async () => void (await clients.close()))
  const pool = openPool(url, 20)
  cleanup.defer(() => pool.end())
  await pool.query('create table orders (id bigserial primary key)')
  const outboxes = Object.entries({
    holdfast: await onHoldfast(pool, clients),
    'by hand': await byHand(pool, clients),
  })
  for (const [, outbox] of outboxes) cleanup.defer(async () => void (await outbox.close()))

  const ofPostgres = await cpuOfServer(pool)
  const ofBroker = cpuOfGroup(readFileSync(join(server.folder, 'group'), 'utf8'))
  const readCpu = () => process.cpuUsage().user + process.cpuUsage().system + ofPostgres() + ofBroker()

  const samples: Sample[] = []
  for (let round = 0; round <= rounds; round++)
    for (const load of loads)
      for (const [system, outbox] of round % 2 === 0 ? outboxes : outboxes.toReversed()) {
        progress(`${round === 0 ? 'warm-up' : `round ${round}`}: ${name}, ${load}, ${system}`)
        await pool.query('vacuum outbox, holdfast.holdfast_outbox')
        const results = await measure(outbox, load, Math.ceil(LOADS[load] * scale), readCpu)
        if (round > 0)
          samples.push(
            ...results.map((one) => ({ ...one, system, metric: `${name}, ${load}: ${one.metric}` })),
          )
      }
  return samples
}

async function measure(
  outbox: Outbox,
  load: Load,
  count: number,
  readCpu: () => number,
): Promise<Omit<Sample, 'system'>[]> {
  const ledger = new Ledger()
  const startedAtMs: number[] = []
  const latencies: number[] = []
  const confirmed = deferred<void>()
  const startRelay = () =>
    outbox.relay((payload) => {
      const n = readValue(payload) as number
      ledger.record(n)
      if (startedAtMs[n] !== undefined) latencies.push(performance.now() - startedAtMs[n])
      if (ledger.distinct === count) confirmed.resolve()
    })

  if (load === 'backlog') await publishAll(outbox, count, BACKLOG_PER_TRANSACTION)
  let stop = load === 'backlog' ? undefined : await startRelay()
  const [cpuBefore, startMs] = [readCpu(), performance.now()]
  stop ??= await startRelay()
  if (load === 'live') await publishAll(outbox, count, 1)
  if (load === '200 a second') await publishPaced(outbox, count, startedAtMs)
  await Promise.race([confirmed.promise, sleep(DEADLINE_MS, undefined, { ref: false })])
  const seconds = (performance.now() - startMs) / 1_000
  await stop() // the last deletes count too
  return [
    { metric: 'cpu', unit: 'µs', value: (readCpu() - cpuBefore) / count, ...ledger.audit(count) },
    load === '200 a second'
      ? { metric: 'p50', unit: 'ms', value: median(latencies) }
      : { metric: 'rate', unit: '1/s', value: count / seconds },
  ]
}

async function publishAll(outbox: Outbox, count: number, perTransaction: number): Promise<void> {
  const waiting = Array.from({ length: count }, (_, n) => n)
  const client = async () => {
    while (waiting.length > 0) await outbox.publish(waiting.splice(0, perTransaction))
  }
  await Promise.all(Array.from({ length: CLIENTS }, client))
}

/** Starts each transaction on time, even if earlier ones have not ended. */
async function publishPaced(outbox: Outbox, count: number, startedAtMs: number[]): Promise<void> {
  const startMs = performance.now()
  const transactions: Promise<unknown>[] = []
  for (let n = 0; n < count; n++) {
    const waitMs = startMs + n * PACED_INTERVAL_MS - performance.now()
    if (waitMs > 0) await sleep(waitMs)
    startedAtMs[n] = performance.now()
    transactions.push(outbox.publish([n]))
  }
  await Promise.all(transactions)
}
