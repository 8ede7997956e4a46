/** Holdfast and other job queues. Each has its default options, except for its slots, unless its name says otherwise. */
import type pg from 'pg'
import { inTransaction } from '../lib/in-transaction.ts'
import { openPool } from '../lib/server.ts'
import { batchesOnBoss, batchesOnHoldfast } from './batches.ts'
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

const keyOf = ({ n }: Input, { keys = 200 }: Setup): string => `customer-${n % keys}`
const PER_KEY = { concurrencyPerKey: 1 }
const queueOf = (input: Input, setup: Setup) => ({ queueName: keyOf(input, setup) })
/** With few keys, most of Graphile Worker's slots find no job, and by default then rest for two seconds. */
const EAGER = { pollInterval: 100 }
const LOCAL_QUEUE = { localQueue: { size: 500 }, completeJobBatchDelay: 0, failJobBatchDelay: 0 }

export const SYSTEMS = {
  holdfast: onHoldfast({}),
  'holdfast (plain write)': onHoldfast({}, 'plain'),
  'holdfast (limit)': onHoldfast({ concurrency: 10 }),
  'holdfast (limit per key)': onHoldfast(PER_KEY),
  'holdfast (limit per key, plain write)': onHoldfast(PER_KEY, 'plain'),
  'holdfast (ordered)': onHoldfast({ ordered: true }),
  'holdfast (batches)': batchesOnHoldfast({ size: 100, statements: 'per batch' }),
  'holdfast (batches, a write per job)': batchesOnHoldfast({ size: 100, statements: 'per job' }),
  'holdfast (batches of one)': batchesOnHoldfast({ size: 1, statements: 'per job' }),
  'by hand': byHand,
  'graphile-worker': onGraphile({}, () => ({})),
  'graphile-worker (marker)': onGraphile({}, () => ({}), withMarkedWrite),
  'graphile-worker (limit per key)': onGraphile({}, queueOf),
  'graphile-worker (named queues)': onGraphile(EAGER, queueOf),
  'graphile-worker (few keys)': onGraphile(EAGER, queueOf),
  'graphile-worker (few keys, marker)': onGraphile(EAGER, queueOf, withMarkedWrite),
  'graphile-worker (local queue)': onGraphile(LOCAL_QUEUE, () => ({})),
  'graphile-worker (local queue, marker)': onGraphile(LOCAL_QUEUE, () => ({}), withMarkedWrite),
  'pg-boss': onBoss,
  'pg-boss (key_strict_fifo)': (setup, work) => onBoss(setup, work, true),
  'pg-boss (transactional)': batchesOnBoss({ size: 2, statements: 'per job' }),
  'pg-boss (batches)': batchesOnBoss({ size: 100, statements: 'per batch' }),
  'pg-boss (batches, a write per job)': batchesOnBoss({ size: 100, statements: 'per job' }),
  'bullmq (postgres)': onBull('postgres'),
  'bullmq (redis)': onBull('redis'),
} satisfies Record<string, Open>

export type System = keyof typeof SYSTEMS

function onHoldfast(limits: object, write: 'once' | 'plain' = 'once'): Open {
  const hasKey = 'concurrencyPerKey' in limits || 'ordered' in limits
  return async (setup, work) => {
    const { url, slots, connections, kinds, writes } = setup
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
        { ...limits, ...(hasKey && { key: (input: Input) => keyOf(input, setup) }) },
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

function onGraphile(
  worker: object,
  limitOf: (input: Input, setup: Setup) => object,
  addWrite = withWrite,
): Open {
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
      add: (input) => utils.addJob(kindOf(input, kinds), input, limitOf(input, setup)),
      addMany: (inputs) =>
        utils.addJobs(
          inputs.map((payload) => ({
            identifier: kindOf(payload, kinds),
            payload,
            ...limitOf(payload, setup),
          })),
        ),
      startWorker: () =>
        run({ ...shared, taskList, preset: { worker: { concurrentJobs: slots, ...worker } } }),
      close: () => shared.pgPool.end(),
    }
  }
}

/** By default, pg-boss takes one job every two seconds. These options let it work through a backlog. */
async function onBoss(setup: Setup, given: Work, isOrdered = false): Promise<Queue> {
  const { PgBoss } = await import('pg-boss')
  const { url, slots, connections, kinds } = setup
  const pool = openPool(url, connections)
  const work = setup.writes ? withWrite(pool, given) : given
  const db = { executeSql: (text: string, values?: unknown[]) => pool.query(text, values) }
  const boss = new PgBoss({ db }).on('error', console.error)
  await boss.start()
  const names = namesOf(kinds)
  for (const name of names) await boss.createQueue(name, isOrdered ? { policy: 'key_strict_fifo' } : {})
  const keyed = (input: Input) => (isOrdered ? { singletonKey: keyOf(input, setup) } : {})
  return {
    add: (input) => boss.send(kindOf(input, kinds), input, keyed(input)),
    async addMany(inputs) {
      for (const name of names)
        await boss.insert(
          name,
          inputs.filter((input) => kindOf(input, kinds) === name).map((data) => ({ data, ...keyed(data) })),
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
