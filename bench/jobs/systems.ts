/** Holdfast and two job queues behind one interface. Each has its default options, except for its slots. */
import { openPool } from '../lib/server.ts'

export interface Input {
  readonly n: number
}

export interface Setup {
  readonly system: string
  readonly url: string
  readonly slots: number
  readonly connections: number
}

export interface Queue {
  add(inputs: readonly Input[]): Promise<unknown>
  startWorker(): Promise<unknown>
  close(): Promise<unknown>
}

type Open = (setup: Setup, work: (input: Input) => Promise<void>) => Promise<Queue>

const keyOf = ({ n }: Input): string => `customer-${n % 200}`

export const SYSTEMS: Readonly<Record<string, Open>> = {
  holdfast: onHoldfast({}),
  'holdfast (limit)': onHoldfast({ concurrency: 20 }),
  'holdfast (limit per key)': onHoldfast({ key: keyOf, concurrencyPerKey: 1 }),
  'graphile-worker': onGraphile(() => ({})),
  'graphile-worker (limit per key)': onGraphile((input) => ({ queueName: keyOf(input) })),
  'pg-boss': onBoss,
}

function onHoldfast(limits: object): Open {
  return async ({ url, slots, connections }, work) => {
    const { holdfast } = await import('holdfast')
    const hf = holdfast(url, { maxConnections: connections })
    await hf.migrate()
    const job = hf.job('job', work, limits)
    return {
      add: (inputs) =>
        job.startMany(
          hf,
          inputs.map((input) => ({ input })),
        ),
      startWorker: () => hf.worker([job], { sagas: { concurrency: slots } }).start(),
      close: () => hf.close(),
    }
  }
}

function onGraphile(limitOf: (input: Input) => object): Open {
  return async ({ url, slots, connections }, work) => {
    const { Logger, makeWorkerUtils, run } = await import('graphile-worker')
    const shared = { pgPool: openPool(url, connections), logger: new Logger(() => () => {}) }
    const utils = await makeWorkerUtils(shared)
    await utils.migrate()
    return {
      add: (inputs) =>
        utils.addJobs(inputs.map((payload) => ({ identifier: 'job', payload, ...limitOf(payload) }))),
      startWorker: () =>
        run({ ...shared, concurrency: slots, taskList: { job: (input) => work(input as Input) } }),
      close: () => shared.pgPool.end(),
    }
  }
}

/** By default, pg-boss takes one job every two seconds. These options let it work through a backlog. */
async function onBoss({ url, slots, connections }: Setup, work: Parameters<Open>[1]): Promise<Queue> {
  const { PgBoss } = await import('pg-boss')
  const boss = new PgBoss({ connectionString: url, max: connections }).on('error', console.error)
  await boss.start()
  await boss.createQueue('job')
  const options = { batchSize: slots, pollingIntervalSeconds: 0.5, burstWhenBatchFull: true }
  return {
    add: (inputs) =>
      boss.insert(
        'job',
        inputs.map((data) => ({ data })),
      ),
    startWorker: () =>
      boss.work<Input>(
        'job',
        options,
        async (jobs) => void (await Promise.all(jobs.map(({ data }) => work(data)))),
      ),
    close: () => boss.stop(),
  }
}
