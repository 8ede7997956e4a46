/** A worker process. It reports to its parent when it has started, and then whenever it has finished jobs. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Setup } from './queue.ts'
import { SYSTEMS, type System } from './systems.ts'

export type Finished = readonly [n: number, atMs: number]

export interface Report {
  readonly finished: readonly Finished[]
  /** The processor time of the process so far. */
  readonly cpuUs: number
}

const setup: Setup & { jobMs: number } = JSON.parse(process.argv[2] as string)
const finished: Finished[] = []
const queue = await SYSTEMS[setup.system as System](setup, async ({ n }) => {
  if (setup.jobMs > 0) await sleep(setup.jobMs)
  finished.push([n, Date.now()])
})

function report(): void {
  const { user, system } = process.cpuUsage()
  process.send?.({ finished: finished.splice(0), cpuUs: user + system } satisfies Report)
}

process.once('disconnect', () => process.exit())
await queue.startWorker()
report()
setInterval(() => finished.length > 0 && report(), 100)
