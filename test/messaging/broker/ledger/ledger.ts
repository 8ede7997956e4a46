/**
 * Runs a service with two workers through deploys, a restart of its broker, and kills. The publisher records each event in
 * the table `placed`, and each handler writes a row of `effect`. The two tables are compared with plain SQL.
 */
import { randomUUID } from 'node:crypto'
import { expect, onTestFinished } from 'vitest'
import { freshPool } from '#support/postgres'
import { startFixture } from '#support/process'
import { LONG_TEST_MS } from '#support/time/limits'
import { until } from '#support/wait'
import { silentLog, sql } from '../../../../src/index.ts'
import { type Addresses, type Entry, openService } from './service.ts'
import type { Command } from './worker-process.ts'

export interface LedgerBroker {
  readonly url: string
  /** Shuts the server down gracefully. */
  stop(): Promise<void>
  start(): Promise<void>
}

const ROUNDS = process.env.HOLDFAST_TEST_SHORT ? 1 : 3

/** Each round restarts the broker and waits for two leases to expire, so it gets the time of a whole test. */
export const LEDGER_TIMEOUT = { timeout: ROUNDS * LONG_TEST_MS }

/** This many large events exceed the 8 MiB at which a subscription may lower its prefetch. */
const HALF_BACKLOG = 48

const TABLES = `
  create table placed (n integer primary key, key text, bytes integer, version integer);
  create table effect (at serial primary key, consumer text, key text, n integer, bytes integer)`

/** The consumer `new` was added in version 2, and must not see older events. */
const AUDIT = `
  with wanted as (
    select 'all' as consumer, key, n, bytes from placed
    union all
    select 'new', key, n, bytes from placed where version > 1
  ), seen as (
    select consumer, key, n, bytes from effect
  ), in_order as (
    select n, max(n) over (partition by consumer, key order by at) as newest from effect
  )
  select
    (select count(*) from wanted)::integer as wanted,
    (select count(*) from (table wanted except table seen) as missing)::integer as lost,
    (select count(*) - count(distinct (consumer, n)) from effect)::integer as doubled,
    (select count(*) from in_order where n < newest)::integer as reordered,
    (select count(*) from (table seen except table wanted) as extra)::integer as unwanted`

type Audit = Record<'wanted' | 'lost' | 'doubled' | 'reordered' | 'unwanted', number>
type Draft = Pick<Entry, 'key'> & { readonly bytes: number; readonly isHeld?: boolean }

const draft = (length: number, make: (i: number) => Draft): Draft[] =>
  Array.from({ length }, (_, i) => make(i))
/** Drafts one event for each of `count` low-traffic keys. */
const quiet = (count: number) => draft(count, (i) => ({ key: `quiet-${i}`, bytes: 100 }))
const busy = (count: number) =>
  draft(count, (i) => ({ key: `busy-${i % 2}`, bytes: i % 10 === 9 ? 20_000 : 100 }))
const large = (count: number, isHeld = false) =>
  draft(count, (i) => ({ key: `large-${i % 3}`, bytes: 200_000, isHeld }))

export async function runLedger(name: string, broker: LedgerBroker): Promise<void> {
  const { url: database, pool, drop } = await freshPool({}, 'migrated')
  onTestFinished(drop)
  await pool.query(TABLES)
  const addresses = { database, broker: broker.url, topic: `ledger-${randomUUID()}` }
  const web = openService(addresses, { log: silentLog })
  onTestFinished(web.close)
  const workers = [startWorker(addresses), startWorker(addresses)]
  const count = async (table: string): Promise<number> =>
    (await pool.query(`select count(*)::integer as n from ${table}`)).rows[0].n
  const audit = async (): Promise<Audit> => (await pool.query(AUDIT)).rows[0]
  const isRelayed = async () =>
    (await count('holdfast.holdfast_outbox')) + (await count('holdfast.holdfast_outbox_parked')) === 0
  // If events are lost, the final assertion reports how many.
  const settle = () =>
    until(async () => (await isRelayed()) && (await audit()).lost === 0, {
      intervalMs: 100,
      deadlineMs: 60_000,
    }).catch(() => {})
  let [placed, version] = [0, 1]
  const place = (...drafts: Draft[][]) =>
    web.hf.transaction(async (tx) => {
      for (const { key, bytes, isHeld = false } of drafts.flat()) {
        const n = ++placed
        await tx.execute(sql`insert into placed values (${n}, ${key}, ${bytes}, ${version})`)
        await web.entries.publish(tx, 'made', { key, n, isHeld, text: 'x'.repeat(bytes) })
      }
    })
  const deploy = (to: number | null = version) =>
    Promise.all(workers.map((worker) => worker.run({ deploy: to })))
  const deployInTurn = async () => {
    for (const worker of workers) await worker.run({ deploy: version })
  }

  await deploy()
  await place(quiet(30), busy(20))
  await settle()

  // The new consumer has acknowledged nothing when it is deployed again.
  version = 2
  await deployInTurn()
  await deploy()

  for (let round = 0; round < ROUNDS; round++) {
    // Most partitions are still quiet when the broker restarts.
    await place(busy(20))
    await broker.stop()
    await place(busy(20), quiet(3))
    await broker.start()
    await settle()

    // A deploy comes in the middle of a backlog of large events.
    await deploy(null)
    const before = await count('effect')
    // Publish the blocking events last. The relay only keeps the order per key, so they could otherwise
    // overtake the others and fill a subscription's prefetch.
    for (const isHeld of [false, true]) {
      await place(large(HALF_BACKLOG, isHeld))
      await until(() => web.hf.worker([]).drain().then(isRelayed))
    }
    const holder = await pool.connect()
    await holder.query('select pg_advisory_lock(1)')
    const started = deploy()
    await until(async () => (await count('effect')) >= before + 2 * HALF_BACKLOG)
    const deployed = deploy()
    holder.release(true)
    await Promise.all([started, deployed])
    await place(quiet(30), busy(40))
    await deployInTurn()
    await settle()

    for (const [i, worker] of workers.entries()) {
      await worker.run({ dieAfterPublishing: true })
      await until(async () => worker.hasExited() || place(quiet(20), busy(20)).then(() => false), {
        intervalMs: 300,
      })
      await place(busy(20), large(3))
      workers[i] = startWorker(addresses)
      await workers[i].run({ deploy: version })
    }
    await settle()
  }

  // Publish a final event for each key, which arrives after any duplicates.
  await place(quiet(30), busy(2), large(3))
  await settle()
  const { wanted, ...faults } = await audit()
  process.stdout.write(`ledger on ${name}: ${placed} events, ${wanted} effects, ${JSON.stringify(faults)}\n`)
  expect(faults).toEqual({ lost: 0, doubled: 0, reordered: 0, unwanted: 0 })
}

function startWorker(addresses: Addresses) {
  const child = startFixture<number>(new URL('./worker-process.ts', import.meta.url), {
    args: [JSON.stringify(addresses)],
  })
  let [commands, hasExited] = [0, false]
  void child.exited.then(() => {
    hasExited = true
  })
  return {
    hasExited: () => hasExited,
    async run(command: Command): Promise<void> {
      const id = ++commands
      child.send({ ...command, id })
      await child.line((line) => line === id)
    },
  }
}
