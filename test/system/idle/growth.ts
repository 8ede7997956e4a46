/** Counts how the cost grows with stores, workers and definitions. The tests and `npm run bench -- growth` share it. */
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { silentLog } from 'holdfast'
import { defineLeader } from 'holdfast/lock'
import { holdfast } from 'holdfast/pg'
import pg from 'pg'
import * as v from 'valibot'

export const times = <T>(length: number, make: (i: number) => T): T[] =>
  Array.from({ length }, (_, i) => make(i))

type Hf = ReturnType<Process['open']>
const topicOf = (hf: Hf, name = 'orders') =>
  hf.topic(name, { events: { placed: v.number() }, key: (n) => `k${n}` })
const idleConsumers = (hf: Hf, count: number) =>
  times(count, (i) => topicOf(hf, `idle${i}`).consumer('c', { placed() {} }))

export async function waitFor(isDone: () => boolean): Promise<void> {
  while (!isDone()) await sleep(2)
}

/** A pool with its stores, which counts its round trips. */
export class Process {
  readonly pool: pg.Pool
  readonly sent: string[] = []
  /** The connections that a library keeps for LISTEN. */
  reserved = 0
  readonly #stores: { close(): Promise<void> }[] = []

  constructor(url: string, max = 6) {
    this.pool = new pg.Pool({ connectionString: url, max, idleTimeoutMillis: 0 })
    this.pool.on('error', () => {})
    this.pool.on('connect', (client) => {
      client.query = new Proxy(client.query, {
        apply: (query, self, given) => {
          this.sent.push(given[0].text ?? given[0])
          return Reflect.apply(query, self, given)
        },
      })
    })
  }

  open(schema = 'holdfast') {
    const hf = holdfast(this.pool, { schema, log: silentLog })
    this.#stores.push(hf)
    return hf
  }

  async number(select: string): Promise<number> {
    return Number((await this.pool.query(`select (${select}) as n`)).rows[0].n)
  }

  /** Reads a statistic after all connections of the pool have reported theirs. */
  async statistic(select: string): Promise<number> {
    const clients = await Promise.all(times(this.pool.options.max - this.reserved, () => this.pool.connect()))
    for (const client of clients) await client.query('select pg_stat_force_next_flush()')
    for (const client of clients) client.release()
    return this.number(select)
  }

  /** The pages of tables and indexes that a call of `work` touches, with the periodic work of that time. */
  async pagesOf(count: number, work: () => Promise<unknown>): Promise<number> {
    const pages =
      'select sum(heap_blks_hit + heap_blks_read + coalesce(idx_blks_hit + idx_blks_read, 0)) from pg_statio_user_tables'
    const before = await this.statistic(pages)
    for (let i = 0; i < count; i++) await work()
    return ((await this.statistic(pages)) - before) / count
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#stores.map((hf) => hf.close()))
    await this.pool.end()
  }
}

/** Publishes events in one transaction, and waits until they are handled. */
export type Pass = (count: number) => Promise<void>

export async function startEvents(process: Process, idle = 0): Promise<Pass> {
  const hf = process.open()
  const orders = topicOf(hf)
  let [sent, handled] = [0, 0]
  const billing = orders.batchConsumer('billing', (_tx, events) => {
    handled += events.length
  })
  await hf.migrate()
  await hf.worker([billing, ...idleConsumers(hf, idle)]).start()
  return async (count) => {
    await hf.transaction((tx) => Promise.all(times(count, () => orders.publish(tx, 'placed', sent++))))
    await waitFor(() => handled >= sent)
  }
}

export async function openSnapshot(url: string): Promise<AsyncDisposable> {
  const client = new pg.Client({ connectionString: url, application_name: 'backup' })
  await client.connect()
  await client.query('begin isolation level repeatable read read only; select 1')
  return { [Symbol.asyncDispose]: () => client.end() }
}

/** Opens a snapshot, and lets as many transactions pass as it takes for Holdfast to call it old. */
export async function openOldSnapshot(url: string): Promise<AsyncDisposable> {
  const snapshot = await openSnapshot(url)
  await using other = new Process(url, 1)
  await other.pool.query(
    'do $$ begin for i in 1..10001 loop perform txid_current(); rollback; end loop; end $$',
  )
  return snapshot
}

/** Runs a worker in one process. The other starts the jobs, so the worker has to poll for them. */
export async function startJobs(
  worker: Process,
  web: Process,
  options: { key?: (n: number) => string; concurrencyPerKey?: number } = {},
): Promise<Pass> {
  let left = 0
  const define = (hf: Hf) => hf.job('mail', (_: number) => void left--, options)
  const [own, other] = [worker.open(), web.open()]
  await own.migrate()
  await own.worker([define(own)]).start()
  const mail = define(other)
  return async (count) => {
    left += count
    await mail.startMany(
      other,
      times(count, (input) => ({ input })),
    )
    await waitFor(() => left <= 0)
  }
}

/** The pages of a job when 40 arrive per second: at first, and after `jobs` have run under an open snapshot. */
export async function jobsUnderSnapshot(url: string, jobs: number) {
  await using worker = new Process(url)
  await using web = new Process(url)
  const pass = await startJobs(worker, web)
  // This takes over five seconds, so it includes the poll without a floor.
  const pagesPerJob = () => worker.pagesOf(300, () => Promise.all([pass(1), sleep(25)]))
  await using _snapshot = await openOldSnapshot(url)
  await pass(100)
  const first = await pagesPerJob()
  for (let left = jobs; left > 0; left -= 10_000) await pass(Math.min(left, 10_000))
  await sleep(2_000) // until the floor has passed the last of them
  await pass(1)
  return { first, last: await pagesPerJob() }
}

/** The pages of a single event: at first, and after `events` have passed under an open snapshot. */
export async function underSnapshot(url: string, events: number, process: Process, pass: Pass) {
  await pass(100)
  const first = await process.pagesOf(50, () => pass(1))
  await using _snapshot = await openSnapshot(url)
  for (let passed = 0; passed < events; passed += 500) await pass(500)
  await pass(1)
  return { first, last: await process.pagesOf(50, () => pass(1)) }
}

export async function pagesBesideIdle(url: string, consumers: number): Promise<number> {
  await using process = new Process(url)
  const pass = await startEvents(process, consumers)
  await pass(100)
  await sleep(4_000) // until the first renewal has attached the leases to the heartbeat
  return await process.pagesOf(100, () => pass(1))
}

export async function standbyStatements(url: string): Promise<number> {
  const all = times(8, () => new Process(url, 3))
  let handled = 0
  try {
    const stores = all.map((process) => process.open())
    const topics = stores.map((hf) => topicOf(hf))
    await stores[0]?.migrate()
    for (const [i, orders] of topics.entries())
      await stores[i]
        ?.worker([orders.consumer('c', { placed: () => void handled++ })], { queue: { partitions: 1 } })
        .start()
    for (const { sent } of all) sent.length = 0
    for (let n = 1; n <= 100; n++) {
      await stores[0]?.transaction(async (tx) => topics[0]?.publish(tx, 'placed', n))
      await waitFor(() => handled >= n)
    }
    return all.slice(1).flatMap(({ sent }) => sent).length / 100
  } finally {
    for (const process of all) await process[Symbol.asyncDispose]()
  }
}

/** Lets the polls slow down for half of `ms`, and returns the growth of a counter per second during `ms`. */
async function idleRate(ms: number, read: () => number | Promise<number>): Promise<number> {
  await sleep(ms / 2)
  const [before, startMs] = [await read(), performance.now()]
  await sleep(ms)
  return (((await read()) - before) * 1_000) / (performance.now() - startMs)
}

/** Each store has a consumer and a saga. */
export async function idleStores(url: string, count: number, ms: number) {
  await using process = new Process(url, 10)
  const stores = times(count, (i) => process.open(`tenant_${i}`))
  for (const hf of stores) await hf.migrate()
  for (let i = 0; i < count; i += 10)
    await Promise.all(
      stores
        .slice(i, i + 10)
        .map((hf) => hf.worker([...idleConsumers(hf, 1), hf.saga('s', async () => {})]).start()),
    )
  const statements = await idleRate(ms, () => process.sent.length)
  const connections = await process.number(
    "select count(*) from pg_stat_activity where datname = current_database() and backend_type = 'client backend'",
  )
  return { statements, connections }
}

/** The growth per second of a statistic, with idle consumers. */
export async function idleWrites(url: string, consumers: number, select: string): Promise<number> {
  await using process = new Process(url)
  await startEvents(process, consumers - 1)
  const rate = () => idleRate(4_000, () => process.statistic(select))
  // The median leaves out the start, or the first autovacuum of the new database.
  return [await rate(), await rate(), await rate()].sort((a, b) => a - b)[1] as number
}

/** The statements per second of 30 leaders and their standby process together. */
export async function idleLeaders(url: string, ms: number): Promise<number> {
  await using first = new Process(url)
  await using second = new Process(url)
  for (const hf of [first.open(), second.open()]) {
    await hf.migrate()
    await hf
      .worker(
        times(30, (i) => defineLeader(hf, `l${i}`, async ({ signal }) => void (await once(signal, 'abort')))),
      )
      .start()
  }
  return await idleRate(ms, () => first.sent.length + second.sent.length)
}

export async function idleDrain(url: string): Promise<number> {
  await using process = new Process(url)
  const hf = process.open()
  await hf.migrate()
  const worker = hf.worker([...idleConsumers(hf, 10), ...times(10, (i) => hf.saga(`s${i}`, async () => {}))])
  await worker.drain()
  process.sent.length = 0
  await worker.drain()
  return process.sent.length
}
