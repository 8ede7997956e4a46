/** Tests and serverless functions drain often, so a drain must cost about what its work costs. */

import { setTimeout as sleep } from 'node:timers/promises'
import { silentLog } from 'holdfast'
import { holdfast } from 'holdfast/pg'
import { expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { countTrips } from '#support/database/count-trips'
import { freshPool } from '#support/postgres'

/** What a drain may cost while it only waits. On a slow machine, that includes the waits for its own statements. */
const TRIPS_PER_SECOND = 10

/** Returns a worker with a job, ten consumers and ten schedules, which has been drained once. */
async function open(whileRunning: () => unknown = () => {}) {
  const { pool, drop } = await freshPool({}, 'migrated')
  const trips = countTrips(pool)
  const hf = holdfast(pool, { log: silentLog })
  onTestFinished(async () => {
    await hf.close()
    await drop()
  })
  const done: string[] = []
  const names = [...'abcdefghij']
  const topics = names.map((name) => hf.topic(name, { events: { sent: z.number() }, key: () => 'k' }))
  const job = hf.job('job', async () => {
    await whileRunning()
    done.push('job')
  })
  const worker = hf.worker([
    job,
    ...topics.map((topic) => topic.consumer(topic.name, { sent: () => done.push('event') })),
    ...names.map((name) => hf.cron(`yearly-${name}`, '0 0 29 2 *', () => {})),
  ])
  await worker.drain({ timeoutMs: 100_000 })
  /** Returns the round trips during `action` that its duration does not account for. */
  async function tripsOf(action: () => Promise<unknown>): Promise<number> {
    const [before, startMs] = [trips(), performance.now()]
    await action()
    return trips() - before - (TRIPS_PER_SECOND * (performance.now() - startMs)) / 1_000
  }
  const publish = () => topics[3]?.publish(hf, 'sent', 1)
  return { worker, done, tripsOf, publish, start: () => job.start(hf, undefined) }
}

it('drains one job in at most 70 round trips, and one event in at most 100', async () => {
  const { worker, done, tripsOf, start, publish } = await open()
  await start()
  expect(await tripsOf(() => worker.drain())).toBeLessThanOrEqual(70)
  await publish()
  expect(await tripsOf(() => worker.drain())).toBeLessThanOrEqual(100)
  expect(done).toEqual(['job', 'event'])
})

it('makes at most ten round trips per second while a job waits', async () => {
  let excess: number | undefined
  const { worker, tripsOf, start } = await open(async () => {
    await sleep(1_500) // the drain slows down during this time
    excess = await tripsOf(() => sleep(3_000))
  })
  await start()
  await worker.drain()
  expect(excess).toBeLessThanOrEqual(0)
})
