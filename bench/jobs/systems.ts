/** Holdfast and other job queues. Each has its default options, except for its slots, unless its name says otherwise. */
import type pg from 'pg'
import { inTransaction } from '../lib/in-transaction.ts'
import { openPool } from '../lib/server.ts'
import { byHand } from './by-hand.ts'
import {
  effectOf,
  type Input,
  kindOf,
  namesOf,
  type Open,
  type Queue,
  type Setup,
  type Work,
} from './queue.ts'

const keyOf = ({ n }: Input): string => `customer-${n % 200}`
const PER_KEY = { key: keyOf, concurrencyPerKey: 1 }
const queueOf = (input: Input) => ({ queueName: keyOf(input) })
/** With few keys, most of Graphile Worker's slots find no job, and by default then rest for two seconds. */
const EAGER = { pollInterval: 100 }
const LOCAL_QUEUE = { localQueue: { size: 500 }, completeJobBatchDelay: 0, failJobBatchDelay: 0 }

export const SYSTEMS = {
  holdfast: onHoldfast({}),
  'holdfast (plain write)': onHoldfast({}, 'plain'),
  'holdfast (limit)': onHoldfast({ concurrency: 10 }),
  'holdfast (limit per key)': onHoldfast(PER_KEY),
  'holdfast (limit per key, plain write)': onHoldfast(PER_KEY, 'plain'),
  'by hand': byHand,
  'graphile-worker': onGraphile({}, () => ({})),
  'graphile-worker (marker)': onGraphile({}, () => ({}), withMarkedWrite),
  'graphile-worker (limit per key)': onGraphile({}, queueOf),
  'graphile-worker (few keys)': onGraphile(EAGER, queueOf),
  'graphile-worker (few keys, marker)': onGraphile(EAGER, queueOf, withMarkedWrite),
  'graphile-worker (local queue)': onGraphile(LOCAL_QUEUE, () => ({})),
  'graphile-worker (local queue, marker)': onGraphile(LOCAL_QUEUE, () => ({}), withMarkedWrite),
  'pg-boss': onBoss,
  'pg-boss (transactional)': onTransactionalBoss,
  'bullmq (postgres)': onBull('postgres'),
  'bullmq (redis)': onBull('redis'),
} satisfies Record<string, Open>

export type System = keyof typeof SYSTEMS

function onHoldfast(limits: object, write: 'once' | 'plain' = 'once'): Open {
  return async ({ url, slots, connections, kinds, writes }, work) => {
    const { holdfast } = await import('holdfast/pg')
    const pool = openPool(url, connections)
    const hf = holdfast(pool)
    await hf.migrate()
    const jobs = namesOf(kinds).map((name) =>
      hf.job(
        name,
        async (input: Input, { transaction }) => {
          if (writes && write === 'plain') await pool.query(effectOf(input))
          else if (writes) await transaction('write', async (tx) => void (await tx.query(effectOf(input))))
          await work(input)
        },
        limits,
      ),
    )
    return {
      add: async (input) => jobs[input.n % kinds]?.start(hf, input),
      async addMany(inputs) {
        for (const [kind, job] of jobs.entries())
          await job.startMany(
            hf,
            inputs.filter(({ n }) => n % kinds === kind).map((input) => ({ input })),
          )
      },
      startWorker: () => hf.worker(jobs, { concurrency: slots }).start(),
      close: () => hf.close().then(() => pool.end()),
    }
  }
}

/** Writes without a transaction of the job, so a repeated job repeats its write. */
function withWrite(pool: pg.Pool, work: Work): Work {
  return (input) => pool.query(effectOf(input)).then(() => work(input))
}

/** The recipe for a write that commits once, if the queue offers none: a transaction that also inserts a marker of the job. */
function withMarkedWrite(pool: pg.Pool, work: Work): Work {
  const mark = { name: 'mark', text: 'insert into marker values ($1) on conflict do nothing' }
  return async (input) => {
    await inTransaction(pool, async (tx) => {
      const { rowCount } = await tx.query({ ...mark, values: [input.n] })
      if (rowCount === 1) await tx.query(effectOf(input))
    })
    await work(input)
  }
}

function onGraphile(worker: object, limitOf: (input: Input) => object, addWrite = withWrite): Open {
  return async (setup, given) => {
    const { Logger, makeWorkerUtils, run } = await import('graphile-worker')
    const { url, slots, connections, kinds } = setup
    const pgPool = openPool(url, connections)
    const work = setup.writes ? addWrite(pgPool, given) : given
    const shared = { pgPool, logger: new Logger(() => () => {}) }
    const utils = await makeWorkerUtils(shared)
    await utils.migrate()
    const taskList = Object.fromEntries(
      namesOf(kinds).map((name) => [name, (input: unknown) => work(input as Input)]),
    )
    return {
      add: (input) => utils.addJob(kindOf(input, kinds), input, limitOf(input)),
      addMany: (inputs) =>
        utils.addJobs(
          inputs.map((payload) => ({ identifier: kindOf(payload, kinds), payload, ...limitOf(payload) })),
        ),
      startWorker: () =>
        run({ ...shared, taskList, preset: { worker: { concurrentJobs: slots, ...worker } } }),
      close: () => shared.pgPool.end(),
    }
  }
}

/** By default, pg-boss takes one job every two seconds. These options let it work through a backlog. */
async function onBoss(setup: Setup, given: Work): Promise<Queue> {
  const { PgBoss } = await import('pg-boss')
  const { url, slots, connections, kinds } = setup
  const pool = openPool(url, connections)
  const work = setup.writes ? withWrite(pool, given) : given
  const db = { executeSql: (text: string, values?: unknown[]) => pool.query(text, values) }
  const boss = new PgBoss({ db }).on('error', console.error)
  await boss.start()
  const names = namesOf(kinds)
  for (const name of names) await boss.createQueue(name)
  return {
    add: (input) => boss.send(kindOf(input, kinds), input),
    async addMany(inputs) {
      for (const name of names)
        await boss.insert(
          name,
          inputs.filter((input) => kindOf(input, kinds) === name).map((data) => ({ data })),
        )
    },
    async startWorker() {
      for (const [index, name] of names.entries()) {
        const batchSize = Math.floor((slots + index) / kinds)
        const options = { batchSize, pollingIntervalSeconds: 0.5, burstWhenBatchFull: true }
        await boss.work<Input>(
          name,
          options,
          async (jobs) => void (await Promise.all(jobs.map(({ data }) => work(data)))),
        )
      }
    },
    close: () => boss.stop().then(() => pool.end()),
  }
}

/** Its write commits with the end of its job. It works through a backlog without pauses only in batches, so two jobs share each transaction. */
async function onTransactionalBoss({ url, slots, connections }: Setup, work: Work): Promise<Queue> {
  const { PgBoss } = await import('pg-boss')
  const boss = new PgBoss({ connectionString: url, max: connections }).on('error', console.error)
  const [name = ''] = namesOf(1)
  await boss.start()
  await boss.createQueue(name)
  const options = {
    batchSize: 2,
    localConcurrency: slots,
    pollingIntervalSeconds: 0.5,
    burstWhenBatchFull: true,
  }
  return {
    add: (input) => boss.send(name, input),
    addMany: (inputs) =>
      boss.insert(
        name,
        inputs.map((data) => ({ data })),
      ),
    startWorker: () =>
      boss.work(name, { ...options, transactional: true }, async (jobs, tx) => {
        for (const { data } of jobs as { data: Input }[]) {
          await tx.executeSql(effectOf(data) as never) // pg-boss passes it on to pg
          await work(data)
        }
      }),
    close: () => boss.stop(),
  }
}

function onBull(engine: 'postgres' | 'redis'): Open {
  return async (setup, given) => {
    const { createPostgresBackend, Queue, runMigrations, Worker } = await import('bullmq')
    const { url, redisUrl, slots, connections, kinds } = setup
    const pool = openPool(url, connections, { options: '-c search_path=bullmq,public' })
    const work = setup.writes ? withWrite(pool, given) : given
    if (engine === 'postgres') {
      const client = await pool.connect()
      await runMigrations(client).finally(() => client.release())
    }
    // The two engines differ in their types, but not in the calls below.
    const connection = (engine === 'redis' ? { url: redisUrl } : pool) as never
    const backend = (engine === 'redis' ? undefined : createPostgresBackend) as never
    // All measurements share one Redis, but each has its own database.
    const name = new URL(url).pathname.slice(1)
    const queue = new Queue(name, { connection }, backend)
    return {
      add: (input) => queue.add(kindOf(input, kinds), input),
      addMany: (inputs) => queue.addBulk(inputs.map((data) => ({ name: kindOf(data, kinds), data }))),
      startWorker: async () =>
        new Worker(name, ({ data }) => work(data), { connection, concurrency: slots }, backend),
      close: () => queue.close().then(() => pool.end()),
    }
  }
}
