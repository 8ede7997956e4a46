import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast } from 'holdfast/pg'
import { openPool } from '../lib/server.ts'
import { insertRow, type Job, type SagaSystem, WAIT_MS } from './job.ts'

export async function open(job: Job): Promise<SagaSystem> {
  const pool = openPool(job.url, 20)
  const hf = holdfast(pool)
  await hf.migrate()
  let hanging = job.mode === 'hang'
  const work = hf.saga('work', async (s, steps: number) => {
    for (let i = 0; i < steps; i++) {
      if (job.kind === 'trivial') await s.step('step', async () => i)
      else if (job.kind === 'waiting') await s.step('step', () => sleep(WAIT_MS, i))
      else await s.transaction('step', async (tx) => void (await tx.query(insertRow(s.sagaId, i))))
      if (hanging && i === 0) await s.step('hang', () => new Promise(() => {}))
      else if (job.mode !== 'measure' && i === 0) await s.step('hang', () => {})
    }
    return steps
  })
  const worker = hf.worker([work], job.mode === 'measure' ? {} : { ttlMs: 2_000 })
  await worker.start()
  return {
    run: (id) => work.run(job.steps, { id }),
    hang: (id) => work.start(hf, job.steps, { id }),
    async recovered(ids) {
      hanging = false
      await Promise.all(ids.map((id) => work.get(id).result()))
    },
    async stop() {
      await worker.stop({ drainTimeoutMs: 1_000 })
      await hf.close()
      await pool.end()
    },
  }
}
