/** The queues that run several jobs in one transaction. Each job writes one row, which commits once. */
import { openPool } from '../lib/server.ts'
import { effectOf, type Input, namesOf, type Open, type Work } from './queue.ts'

export interface Batches {
  readonly size: number
  /** Whether one statement writes the rows of a batch, or each job awaits its own. */
  readonly statements: 'per batch' | 'per job'
}

const [NAME = ''] = namesOf(1)

async function runBatch(
  send: (statement: { name: string; text: string; values: unknown[] }) => Promise<unknown>,
  inputs: readonly Input[],
  { statements }: Batches,
  work: Work,
): Promise<void> {
  const values = [inputs.map(({ n }) => n)]
  if (statements === 'per job') for (const input of inputs) await send(effectOf(input))
  else await send({ name: 'write all', text: 'insert into effect select unnest($1::integer[])', values })
  for (const input of inputs) await work(input)
}

export function batchesOnHoldfast(batches: Batches): Open {
  return async ({ url, slots, connections }, work) => {
    const { holdfast } = await import('holdfast/pg')
    const pool = openPool(url, connections)
    const hf = holdfast(pool)
    await hf.migrate()
    const job = hf.batchJob(
      NAME,
      (tx, inputs: readonly Input[]) => runBatch((statement) => tx.query(statement), inputs, batches, work),
      { maxBatchSize: batches.size, concurrencyPerWorker: slots },
    )
    return {
      add: (input) => job.start(hf, input),
      addMany: (inputs) =>
        job.startMany(
          hf,
          inputs.map((input) => ({ input })),
        ),
      startWorker: () => hf.worker([job], { concurrency: slots }).start(),
      close: () => hf.close().then(() => pool.end()),
    }
  }
}

/** Its writes commit with the end of their jobs. It works through a backlog without pauses only if a batch has at least two. */
export function batchesOnBoss(batches: Batches): Open {
  return async ({ url, slots, connections }, work) => {
    const { PgBoss } = await import('pg-boss')
    const boss = new PgBoss({ connectionString: url, max: connections }).on('error', console.error)
    await boss.start()
    await boss.createQueue(NAME)
    const options = {
      batchSize: batches.size,
      localConcurrency: slots,
      pollingIntervalSeconds: 0.5,
      burstWhenBatchFull: true,
    }
    return {
      add: (input) => boss.send(NAME, input),
      addMany: (inputs) =>
        boss.insert(
          NAME,
          inputs.map((data) => ({ data })),
        ),
      startWorker: () =>
        boss.work(NAME, { ...options, transactional: true }, (jobs, tx) => {
          const inputs = jobs.map(({ data }) => data as Input)
          // pg-boss passes the statement on to pg.
          return runBatch((statement) => tx.executeSql(statement as never), inputs, batches, work)
        }),
      close: () => boss.stop(),
    }
  }
}
