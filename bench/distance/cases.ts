/** The cases of the benchmark `distance`. Each system has a pool of ten connections, and Holdfast has default options. */
import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { createLocks } from 'holdfast/lock'
import { holdfast } from 'holdfast/pg'
import { createTwoPhase } from 'holdfast/two-phase'
import type pg from 'pg'
import type { Foreign } from '../../test/support/foreign.ts'
import { effectOf } from '../jobs/queue.ts'
import { SYSTEMS, type System } from '../jobs/systems.ts'
import { inTransaction } from '../lib/in-transaction.ts'
import { openPool } from '../lib/server.ts'
import { benchTopic } from '../lib/topic.ts'
import { ADVISORY, BY_HAND, type Implementation, postgresImplementations } from '../locks/implementations.ts'
import { byHand } from '../two-phase/by-hand.ts'

/**
 * Creates the tables and the backlog of a case, and returns the function that begins its work. `otherUrl` is an
 * empty database at the same distance.
 */
export type Prepare = (url: string, backlog: readonly number[], otherUrl: string) => Promise<() => unknown>

export const TABLES = `
  create table effect (n integer);
  create table marker (job integer primary key);
  create table outbox (id bigserial primary key, payload text);
  create table request (key text primary key, result text);
  create table decision (id text primary key, decision text not null);
  create table account as select 0 as balance`

const CONNECTIONS = 10
const STEPS = ['reserve', 'charge', 'ship']
const EVENT = { key: 'order', value: 1 }

type Write = (tx: Pick<pg.ClientBase, 'query'>) => Promise<void>

let serial = 0
const write: Write = async (tx) => void (await tx.query('insert into effect values ($1)', [++serial]))
const writeHotRow: Write = async (tx) => {
  await write(tx)
  await tx.query('update account set balance = balance + $1', [1])
}
/** The queues of the benchmark `jobs` take a job's key from its number, modulo 200. */
const inThreeKeys = (n: number) => 200 * n + (n % 3)

export const CASES: Readonly<Record<string, Readonly<Record<string, Prepare>>>> = {
  publish: {
    holdfast: publish,
    'holdfast (Kysely)': publishThrough('kysely'),
    'holdfast (Prisma)': publishThrough('prisma'),
    'graphile-worker': publishOnGraphile,
  },
  requests: { holdfast: requests(write), 'by hand': requestsByHand(write) },
  'hot-row': { holdfast: requests(writeHotRow), 'by hand': requestsByHand(writeHotRow) },
  events: { holdfast: events },
  'jobs-once': jobs(['holdfast', 'graphile-worker (marker)', 'pg-boss (transactional)']),
  'jobs-plain': jobs(['holdfast (plain write)', 'graphile-worker', 'graphile-worker (local queue)']),
  'jobs-three-keys': jobs(['holdfast (limit per key)', 'graphile-worker (few keys, marker)'], inThreeKeys),
  'jobs-three-keys-plain': jobs(
    ['holdfast (limit per key, plain write)', 'graphile-worker (few keys)'],
    inThreeKeys,
  ),
  'jobs-beside-key': { holdfast: jobsBesideKey },
  'saga-steps': { holdfast: sagas, dbos: sagasOnDbos },
  children: { holdfast: children },
  lock: { holdfast: lock, 'advisory lock': advisoryLock },
  'free-lock': {
    holdfast: freeLock('holdfast'),
    'by hand': freeLock(BY_HAND),
    'advisory lock': freeLock(ADVISORY),
  },
  'two-phase': { holdfast: twoPhase, 'by hand': twoPhaseByHand },
}

/** Returns a function that starts `count` clients, each of which repeats `call` without a pause. */
function clients(count: number, call: (client: number) => Promise<unknown>): () => void {
  async function repeat(client: number): Promise<never> {
    for (;;) await call(client)
  }
  return () => {
    for (let client = 0; client < count; client++) void repeat(client)
  }
}

async function open(url: string) {
  const pool = openPool(url, CONNECTIONS)
  const hf = holdfast(pool)
  await hf.migrate()
  return { pool, hf, topic: benchTopic(hf, 'orders') }
}

async function publish(url: string) {
  const { hf, topic } = await open(url)
  return clients(8, () => hf.transaction((tx) => write(tx).then(() => topic.publish(tx, 'sent', EVENT))))
}

function publishThrough(name: 'kysely' | 'prisma'): Prepare {
  return async (url) => {
    const { libraries, loader } = await import('../../test/integrations/libraries/libraries.ts')
    const library = await libraries[name]({ load: loader('newest'), driver: 'pg', at: url, max: CONNECTIONS })
    const hf = library.connect({ pool: library.pool })
    await hf.migrate()
    const topic = benchTopic(hf, 'orders')
    return clients(8, () =>
      hf.transaction(async (tx: Foreign) => {
        await library.raw(tx, `insert into effect values (${++serial})`)
        await topic.publish(tx, 'sent', EVENT)
      }),
    )
  }
}

async function publishOnGraphile(url: string) {
  const { Logger, runMigrations } = await import('graphile-worker')
  const pool = openPool(url, CONNECTIONS)
  await runMigrations({ pgPool: pool, logger: new Logger(() => () => {}) })
  const addJob = {
    name: 'add',
    text: "select 1 from graphile_worker.add_job('sent', $1::json)",
    values: [EVENT],
  }
  return clients(8, () => inTransaction(pool, (tx) => write(tx).then(() => tx.query(addJob))))
}

/** A request with an idempotency key, which writes, publishes an event, and stores its result. */
function requests(work: Write): Prepare {
  return async (url) => {
    const { hf, topic } = await open(url)
    return clients(8, () =>
      hf.once({ scope: 'order', idempotencyKey: randomUUID() }, async (tx) => {
        await work(tx)
        await topic.publish(tx, 'sent', EVENT)
        return 'placed'
      }),
    )
  }
}

/** Sends one statement after the other, as most applications do. It prepares those that Holdfast would. */
function requestsByHand(work: Write): Prepare {
  return async (url) => {
    const pool = openPool(url, CONNECTIONS)
    return clients(8, () =>
      inTransaction(pool, async (tx) => {
        const key = randomUUID()
        const run = (name: string, text: string, value: unknown) => tx.query({ name, text, values: [value] })
        await run('record', 'insert into request values ($1) on conflict do nothing', key)
        await work(tx)
        await run('publish', 'insert into outbox (payload) values ($1)', EVENT)
        await run('finish', "update request set result = 'placed' where key = $1", key)
      }),
    )
  }
}

async function events(url: string, backlog: readonly number[]) {
  const { hf, topic } = await open(url)
  await hf.transaction(async (tx) => {
    for (const n of backlog) await topic.publish(tx, 'sent', { key: `order-${n % 1_000}`, value: n })
  })
  return () => hf.worker([topic.consumer('billing', { sent: write })]).start()
}

function jobs(systems: readonly System[], numberOf = (n: number) => n): Record<string, Prepare> {
  const prepare =
    (system: System): Prepare =>
    async (url, backlog) => {
      const setup = {
        system,
        url,
        redisUrl: undefined,
        slots: 10,
        connections: CONNECTIONS,
        kinds: 1,
        writes: true,
      }
      const queue = await SYSTEMS[system](setup, async () => {})
      await queue.addMany(backlog.map((n) => ({ n: numberOf(n) })))
      return () => queue.startWorker()
    }
  return Object.fromEntries(systems.map((system) => [system, prepare(system)]))
}

/** The jobs of `jobs-plain`, on a worker that also has a backlog of slow jobs with one key. */
async function jobsBesideKey(url: string, backlog: readonly number[]) {
  const { hf, pool } = await open(url)
  const kinds = [
    hf.job('mail', async (n: number) => void (await pool.query(effectOf({ n })))),
    hf.job('sync', (_: number) => sleep(50), { key: () => 'acme', concurrencyPerKey: 1 }),
  ]
  const items = backlog.map((input) => ({ input }))
  for (const kind of kinds) await kind.startMany(hf, items)
  return () => hf.worker(kinds).start()
}

async function sagas(url: string) {
  const { hf } = await open(url)
  const checkout = hf.saga('checkout', async (s) => {
    for (const name of STEPS) await s.transaction(name, write)
  })
  await hf.worker([checkout]).start()
  return clients(32, () => checkout.run(undefined, { id: randomUUID() }))
}

/** Its writes are plain steps, which a crash can repeat. It gets one more connection, on which it listens. */
async function sagasOnDbos(url: string) {
  const { DBOS } = await import('@dbos-inc/dbos-sdk')
  const pool = openPool(url, CONNECTIONS + 1)
  async function steps(): Promise<void> {
    for (const name of STEPS) await DBOS.runStep(() => write(pool), { name })
  }
  const checkout = DBOS.registerWorkflow(steps, { name: 'checkout' })
  DBOS.setConfig({
    name: 'bench',
    systemDatabaseUrl: url,
    systemDatabasePool: pool,
    applicationVersion: '1',
    logLevel: 'error',
  })
  await DBOS.launch()
  return clients(32, async () =>
    (await DBOS.startWorkflow(checkout, { workflowID: randomUUID() })()).getResult(),
  )
}

async function children(url: string) {
  const { hf, pool } = await open(url)
  const invoice = hf.job('invoice', () => write(pool))
  const billing = hf.saga('billing', async (s) => {
    await Promise.all(Array.from({ length: 20 }, (_, n) => s.child(`invoice-${n}`, invoice, undefined)))
  })
  await hf.worker([billing, invoice]).start()
  return clients(4, () => billing.run(undefined, { id: randomUUID() }))
}

/** Each client has its own pool, as a separate process would. */
async function lock(url: string) {
  const holders: (() => Promise<void>)[] = []
  while (holders.length < 8) {
    const { hf, pool } = await open(url)
    const locks = createLocks(hf)
    holders.push(() => locks.withLock('report', () => write(pool)))
  }
  return clients(holders.length, async (client) => holders[client]?.())
}

async function advisoryLock(url: string) {
  const pool = openPool(url, CONNECTIONS)
  return clients(8, async () => {
    const client = await pool.connect()
    await client.query('select pg_advisory_lock(1)')
    await write(client)
    await client.query('select pg_advisory_unlock(1)')
    client.release()
  })
}

/** Four clients each write under their own lock. More would fill the pool, since an advisory lock keeps a connection. */
function freeLock(system: string): Prepare {
  return async (url) => {
    const pool = openPool(url, CONNECTIONS)
    const all = await postgresImplementations(pool)
    const { hold } = all.find((one) => one.system === system) as Implementation
    return clients(4, (client) => hold(`n${client}`, () => write(pool)))
  }
}

/** Writes a row in each of two databases. The first also has the log, and only its rows are counted. */
async function twoPhase(url: string, _: unknown, otherUrl: string) {
  const [a, b] = [await open(url), await open(otherUrl)]
  await b.pool.query(TABLES)
  const coordinator = createTwoPhase(a.hf, { a: a.hf, b: b.hf })
  return clients(8, () => coordinator.transaction((tx) => Promise.all([write(tx.a), write(tx.b)])))
}

async function twoPhaseByHand(url: string, _: unknown, otherUrl: string) {
  const [a, b] = [openPool(url, CONNECTIONS), openPool(otherUrl, CONNECTIONS)]
  await b.query(TABLES)
  return clients(8, byHand([a, b], a, randomUUID, write))
}
