import { setTimeout as sleep } from 'node:timers/promises'
import { inTransaction } from '../lib/in-transaction.ts'
import { openPool } from '../lib/server.ts'
import { insertRow, type Job, type SagaSystem, WAIT_MS } from './job.ts'

/**
 * The baseline: a minimal saga journal that does not batch its writes. It commits once when a saga starts,
 * once for each step, and once when the saga ends. As in Holdfast, a step's row commits together with its record.
 */
export async function open(job: Job): Promise<SagaSystem> {
  const pool = openPool(job.url, 20)
  await pool.query('create table if not exists log (saga text, seq int, data text, primary key (saga, seq))')
  const record = (id: string, seq: number) => ({
    name: 'append',
    text: 'insert into log (saga, seq, data) values ($1, $2, $3)',
    values: [id, seq, '{}'],
  })
  async function step(id: string, seq: number): Promise<unknown> {
    if (job.kind === 'waiting') await sleep(WAIT_MS)
    if (job.kind !== 'row') return pool.query(record(id, seq))
    return inTransaction(pool, async (client) => {
      await client.query(insertRow(id, seq))
      await client.query(record(id, seq))
    })
  }
  return {
    async run(id) {
      await pool.query(record(id, 0))
      for (let i = 1; i <= job.steps; i++) await step(id, i)
      await pool.query(record(id, job.steps + 1))
    },
    hang: async () => {},
    recovered: async () => {},
    stop: () => pool.end(),
  }
}
