/** Holdfast and other job queues. Each has its default options, except for its slots, unless its name says otherwise. */
import { openPool } from '../lib/server.ts'
import { byHand } from './by-hand.ts'
import { type Input, kindOf, namesOf, type Open, type Queue, type Setup, type Work } from './queue.ts'

const keyOf = ({ n }: Input): string => `customer-${n % 200}`

export const SYSTEMS = {
  holdfast: onHoldfast({}),
  'holdfast (plain write)': (setup, work) =>
    onHoldfast({})({ ...setup, writes: false }, withWrite(setup, work)),
  'holdfast (limit)': onHoldfast({ concurrency: 10 }),
  'holdfast (limit per key)': onHoldfast({ key: keyOf, concurrencyPerKey: 1 }),
  'by hand': byHand,
  'graphile-worker': onGraphile({}, () => ({})),
  'graphile-worker (marker)': (setup, work) =>
    onGraphile({}, () => ({}))({ ...setup, writes: false }, withMarkedWrite(setup, work)),
  'graphile-worker (limit per key)': onGraphile({}, (input) => ({ queueName: keyOf(input) })),
  'graphile-worker (local queue)': onGraphile(
    { localQueue: { size: 500 }, completeJobBatchDelay: 0, failJobBatchDelay: 0 },
    () => ({}),
  ),
  'pg-boss': onBoss,
  'pg-boss (transactional)': onTransactionalBoss,
  'bullmq (postgres)': onBull('postgres'),
  'bullmq (redis)': onBull('redis'),
} satisfies Record<string, Open>

export type System = keyof typeof SYSTEMS

function onHoldfast(limits: object): Open {
  return async ({ url, slots, connections, kinds, writes }, work) => {
    const { holdfast, sql } = await import('holdfast')
    const hf = holdfast(url, { maxConnections: connections })
    await hf.migrate()
    const jobs = namesOf(kinds).map((name) =>
      hf.job(
        name,
        async (input: Input, { transaction }) => {
          if (writes)
            await transaction('write', (tx) => tx.execute(sql`insert into effect values (${input.n})`))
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
      close: () => hf.close(),
    }
  }
}

/** Writes without a transaction of the job, so a repeated job repeats its write. */
function withWrite({ url, connections, writes }: Setup, work: Work): Work {
  if (!writes) return work
  const pool = openPool(url, connections)
  return async (input) => {
    await pool.query({ name: 'write', text: 'insert into effect values ($1)', values: [input.n] })
    await work(input)
  }
}

/** The recipe for a write that commits once, if the queue offers none: a transaction that also inserts a marker of the job. */
function withMarkedWrite({ url, connections, writes }: Setup, work: Work): Work {
  if (!writes) return work
  const pool = openPool(url, connections)
  return async (input) => {
    const [client, values] = [await pool.connect(), [input.n]]
    await client.query('begin')
    const marked = await client.query({
      name: 'mark',
      text: 'insert into marker values ($1) on conflict do nothing',
      values,
    })
    if (marked.rowCount === 1)
      await client.query({ name: 'write', text: 'insert into effect values ($1)', values })
    await client.query('commit')
    client.release()
    await work(input)
  }
}

function onGraphile(worker: object, limitOf: (input: Input) => object): Open {
  return async (setup, given) => {
    const { Logger, makeWorkerUtils, run } = await import('graphile-worker')
    const { url, slots, connections, kinds } = setup
    const work = withWrite(setup, given)
    const shared = { pgPool: openPool(url, connections), logger: new Logger(() => () => {}) }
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
  const work = withWrite(setup, given)
  const boss = new PgBoss({ connectionString: url, max: connections }).on('error', console.error)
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
    close: () => boss.stop(),
  }
}

/** Its write commits with the end of its job. It works through a backlog without pauses only in batches, so two jobs share each transaction. */
async function onTransactionalBoss({ url, slots }: Setup, work: Work): Promise<Queue> {
  const { PgBoss } = await import('pg-boss')
  const boss = new PgBoss({ connectionString: url, max: slots + 3 }).on('error', console.error)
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
          await tx.executeSql('insert into effect values ($1)', [data.n])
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
    const work = withWrite(setup, given)
    if (engine === 'postgres') {
      const pool = openPool(url, 1)
      const client = await pool.connect()
      await runMigrations(client).finally(() => client.release())
      await pool.end()
    }
    // The two engines differ in their types, but not in the calls below.
    const connection = (
      engine === 'redis' ? { url: redisUrl } : { connectionString: url, max: connections }
    ) as never
    const backend = (engine === 'redis' ? undefined : createPostgresBackend) as never
    // All measurements share one Redis, but each has its own database.
    const name = new URL(url).pathname.slice(1)
    const queue = new Queue(name, { connection }, backend)
    return {
      add: (input) => queue.add(kindOf(input, kinds), input),
      addMany: (inputs) => queue.addBulk(inputs.map((data) => ({ name: kindOf(data, kinds), data }))),
      startWorker: async () =>
        new Worker(name, ({ data }) => work(data), { connection, concurrency: slots }, backend),
      close: () => queue.close(),
    }
  }
}
