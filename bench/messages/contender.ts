/** The process of one contender. Its arguments are a system and a URL. It runs the phases that it is sent. */

import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'
import { median } from '../lib/report.ts'
import { type Order, SYSTEMS, type SystemName, TOPIC } from './systems.ts'

const [name, url] = process.argv.slice(2) as [SystemName, string]
const LIBRARIES = '../../test/integrations/libraries/newest/package.json'
const PRODUCERS = 8
const nowMs = (): number => Number(process.hrtime.bigint()) / 1e6

const db = new pg.Client(url)
await db.connect()

/** Counts the replies on all later connections, whichever library opens them. */
const sent = { roundTrips: 0, statements: 0 }
// `holdfast(url)` loads the copy of pg that is installed next to Holdfast.
const copies: (typeof pg)[] = [
  pg,
  createRequire(import.meta.resolve('holdfast'))('pg'),
  ...(/baseline/.test(name)
    ? [createRequire(`${process.env.HOLDFAST_BENCH_BASELINE}/package.json`)('pg')]
    : []),
  ...(/Drizzle|Prisma/.test(name) ? [createRequire(new URL(LIBRARIES, import.meta.url))('pg')] : []),
]
for (const { prototype } of new Set(copies.map(({ Client }) => Client))) {
  const { connect } = prototype
  prototype.connect = function (this: pg.Client, ...given: []) {
    this.connection
      .on('readyForQuery', () => sent.roundTrips++)
      .on('commandComplete', () => sent.statements++)
    return connect.apply(this, given as never)
  } as never
}

const system = await SYSTEMS[name](url)
let keys = 1_000
let published = 0
let started = 0
let latencies: number[] = []
let stopConsumers: () => Promise<unknown>

const readProc = (path: string): string[] => {
  try {
    return readFileSync(`/proc/${path}`, 'utf8').trim().split(' ')
  } catch {
    return ['0'] // the process has just ended
  }
}
const postmaster = readProc(`${(await db.query('select pg_backend_pid() as pid')).rows[0].pid}/stat`)[3]
if (postmaster === undefined) throw new Error('this benchmark needs Linux and a local PostgreSQL server')

/** The CPU time of the whole server in µs: that of its processes, and of those that have ended. */
function serverCpu(): number {
  const stat = readProc(`${postmaster}/stat`)
  const pids = [postmaster, ...readProc(`${postmaster}/task/${postmaster}/children`)]
  return pids.reduce(
    (sum, pid) => sum + Number(readProc(`${pid}/schedstat`)[0]) / 1_000,
    (Number(stat[15]) + Number(stat[16])) * 10_000,
  )
}

async function counters() {
  const { rows } = await db.query(`select (pg_current_wal_insert_lsn() - '0/0')::float8 as wal`)
  const { user, system } = process.cpuUsage()
  return { ...sent, walBytes: rows[0].wal as number, nodeCpu: user + system, serverCpu: serverCpu() }
}

/** Returns the counters per message. */
async function measure(count: number, work: () => Promise<unknown>): Promise<Record<string, number>> {
  const [before, startMs] = [await counters(), nowMs()]
  await work()
  const perSecond = (count / (nowMs() - startMs)) * 1_000
  await sleep(150) // late acknowledgments count too
  const after = await counters()
  const each = Object.fromEntries(
    Object.entries(after).map(([key, value]) => [key, (value - before[key as keyof typeof before]) / count]),
  )
  const { rows } = await db.query(
    'select count(*)::int as total, count(distinct order_id)::int as different from invoices',
  )
  const [{ total, different }] = rows
  return {
    ...each,
    cpu: Number(each.nodeCpu) + Number(each.serverCpu),
    perSecond,
    lost: published - different,
    duplicated: total - different,
  }
}

const newOrder = (id: number): Order => ({ id, key: `k${id % keys}`, atMs: nowMs(), note: 'x'.repeat(60) })

async function produce(count: number): Promise<void> {
  const from = published
  published += count
  const producer = async (_: unknown, first: number) => {
    for (let i = first; i < count; i += PRODUCERS) await system.publish(newOrder(from + i))
  }
  await Promise.all(Array.from({ length: PRODUCERS }, producer))
}

async function consume(topics = 1): Promise<void> {
  const onStart = ({ atMs }: Order) => {
    started++
    latencies.push(nowMs() - atMs)
  }
  stopConsumers = await system.consume(
    onStart,
    Array.from({ length: topics }, (_, i) => (i === 0 ? TOPIC : `t${i}`)),
  )
}

async function finish(): Promise<void> {
  while (started < published) await sleep(10)
  while (Number((await db.query('select count(*) from invoices')).rows[0].count) < published) await sleep(10)
}

const phases = {
  /** Sets the number of keys among which the later messages are spread. */
  async keys(count: number) {
    keys = count
    return {}
  },
  async live(count: number) {
    await consume()
    await sleep(100)
    return measure(count, () => produce(count).then(finish)).finally(stopConsumers)
  },
  async drain(count: number) {
    await produce(count)
    await db.query('analyze')
    return measure(count, () => consume().then(finish)).finally(() => stopConsumers())
  },
  async idle(ms: number) {
    await consume(13)
    await sleep(ms)
    const before = sent.roundTrips
    await sleep(ms)
    const roundTripsPerSecond = ((sent.roundTrips - before) / ms) * 1_000
    await stopConsumers()
    return { roundTripsPerSecond }
  },
  listen: () => consume().then(() => ({})),
  publish: (id: number) => system.publish(newOrder(id)).then(() => ({})),
  /** Waits for `count` messages, and returns their median latency. */
  async latency(count: number) {
    while (latencies.length < count) await sleep(10)
    const p50 = median(latencies)
    latencies = []
    return { p50 }
  },
}
export type Phase = keyof typeof phases

process.on('message', async ([phase, amount]: [Phase, number]) => process.send?.(await phases[phase](amount)))
process.on('disconnect', () => process.exit())
process.send?.({})
