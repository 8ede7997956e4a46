import { setTimeout as sleep } from 'node:timers/promises'
import { DBOS } from '@dbos-inc/dbos-sdk'
import { openPool } from '../lib/server.ts'
import { insertRow, type Job, type SagaSystem, WAIT_MS } from './job.ts'

export async function open(job: Job): Promise<SagaSystem> {
  const pool = openPool(job.url, 20)
  const work = DBOS.registerWorkflow(
    async (id: string, steps: number) => {
      for (let i = 0; i < steps; i++) {
        await DBOS.runStep(
          async () => {
            if (job.kind === 'row') await pool.query(insertRow(id, i))
            if (job.kind === 'waiting') await sleep(WAIT_MS)
            return i
          },
          { name: 'step' },
        )
        if (job.mode !== 'measure' && i === 0)
          await DBOS.runStep(() => (job.mode === 'hang' ? new Promise<void>(() => {}) : Promise.resolve()), {
            name: 'hang',
          })
      }
      return steps
    },
    { name: 'work' },
  )
  DBOS.setConfig({
    name: 'bench',
    systemDatabaseUrl: job.url,
    systemDatabasePool: pool,
    applicationVersion: '1',
    runAdminServer: false,
    logLevel: 'error',
  } as Parameters<typeof DBOS.setConfig>[0])
  await DBOS.launch()
  return {
    async run(id) {
      const handle = await DBOS.startWorkflow(work, { workflowID: id })(id, job.steps)
      return handle.getResult()
    },
    hang: (id) => DBOS.startWorkflow(work, { workflowID: id })(id, job.steps),
    recovered: async (ids) => {
      await Promise.all(ids.map((id) => DBOS.retrieveWorkflow(id).getResult()))
    },
    async stop() {
      await DBOS.shutdown()
      if (!pool.ending) await pool.end()
    },
  }
}
