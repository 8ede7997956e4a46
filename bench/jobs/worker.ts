/** A worker process. It sends its parent the jobs that it has finished, and an empty list when it has started. */
import { setTimeout as sleep } from 'node:timers/promises'
import { type Setup, SYSTEMS } from './systems.ts'

export type Finished = readonly [n: number, atMs: number]

const setup: Setup & { jobMs: number } = JSON.parse(process.argv[2] as string)
const finished: Finished[] = []
const queue = await SYSTEMS[setup.system]?.(setup, async ({ n }) => {
  if (setup.jobMs > 0) await sleep(setup.jobMs)
  finished.push([n, Date.now()])
})
process.once('disconnect', () => process.exit())
await queue?.startWorker()
process.send?.([])
setInterval(() => finished.length > 0 && process.send?.(finished.splice(0)), 100)
