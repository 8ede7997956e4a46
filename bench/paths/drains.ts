import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast } from 'holdfast/pg'
import { openPool } from '../lib/server.ts'
import { benchTopic } from '../lib/topic.ts'
import type { Path } from './path.ts'

const WAIT_SECONDS = 4

/** Drains a worker that has one job, ten consumers and ten schedules. */
export const drains: Path = async ({ url, tripsOf }) => {
  const pool = openPool(url, 10)
  const hf = holdfast(pool)
  await hf.migrate()
  let whileWaiting = 0
  const job = hf.job('job', async (waits: boolean) => {
    if (!waits) return
    await sleep(1_000)
    whileWaiting = await tripsOf(() => sleep(WAIT_SECONDS * 1_000))
  })
  const names = [...'abcdefghij']
  const topics = names.map((name) => benchTopic(hf, name))
  const worker = hf.worker([
    job,
    ...topics.map((topic) => topic.consumer(topic.name, { sent() {} })),
    ...names.map((name) => hf.cron(`rare-${name}`, '0 0 29 2 *', () => {})),
  ])
  async function drainAfter(prepare: () => unknown): Promise<number> {
    await prepare()
    return tripsOf(() => worker.drain())
  }
  await worker.drain() // registers the definitions
  const idle = await drainAfter(() => {})
  const oneJob = await drainAfter(() => job.start(hf, false))
  const oneEvent = await drainAfter(() => topics[0]?.publish(hf, 'sent', { key: 'k', value: 1 }))
  await drainAfter(() => job.start(hf, true))
  await hf.close()
  await pool.end()
  const trips = { system: 'holdfast', unit: 'round trips' }
  return [
    { ...trips, metric: 'idle drain', value: idle, max: 20 },
    { ...trips, metric: 'drain of one job', value: oneJob, max: 70 },
    { ...trips, metric: 'drain of one event', value: oneEvent, max: 100 },
    { ...trips, metric: 'each second that a job waits', value: whileWaiting / WAIT_SECONDS, max: 10 },
  ]
}
