import type { Worker } from 'holdfast'
import { holdfast } from 'holdfast/pg'
import { Pool } from 'pg'

const pool = new Pool({ connectionString: process.env.DATABASE_URL })
pool.on('error', console.error)
export const hf = holdfast(pool)

export const checkout = hf.saga('checkout', async (s, dish: string) => {
  await s.step('charge', ({ idempotencyKey }) => console.log('charging', idempotencyKey))
  await s.transaction('confirm', async (tx) => {
    await tx.query('insert into tickets values ($1)', [dish])
  })
})
export const worker = hf.worker([checkout])

// Only for `next dev`, which loads this module several times, and again after each edit.
const dev = globalThis as { runningWorker?: Worker }
export function startDevWorker() {
  dev.runningWorker?.stop().catch(console.error)
  dev.runningWorker = worker
  worker.start().catch(console.error)
}
if (dev.runningWorker) startDevWorker()
