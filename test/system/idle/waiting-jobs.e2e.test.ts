/**
 * The cost of a worker must not grow with the work that waits. `npm run bench -- growth` measures up to a million jobs.
 * @module-tag slow
 */
import { expect, it, onTestFinished } from 'vitest'
import { freshDatabase } from '#support/postgres'
import { Process, times } from './growth.ts'
import { BACKLOGS, pagesBesideJobs, pagesBesideSchedules } from './waiting-jobs.ts'

async function openDatabase(): Promise<string> {
  const { url, drop } = await freshDatabase('migrated')
  onTestFinished(drop)
  return url
}

it.each(Object.entries(BACKLOGS))(
  'costs the same beside 12,000 and 60,000 jobs that are %s',
  { timeout: 180_000 },
  async (_name, backlog) => {
    const few = await pagesBesideJobs(await openDatabase(), 12_000, backlog)
    const many = await pagesBesideJobs(await openDatabase(), 60_000, backlog)
    for (const [operation, pages] of Object.entries(few))
      expect.soft(many[operation], operation).toBeLessThan(2 * pages)
  },
)

it('costs the same beside 1,000 and 100,000 schedules', { timeout: 120_000 }, async () => {
  const few = await pagesBesideSchedules(await openDatabase(), 1_000)
  expect(await pagesBesideSchedules(await openDatabase(), 100_000)).toBeLessThan(2 * few)
})

it('leaves waiting retries alone when a worker starts', async () => {
  await using process = new Process(await openDatabase())
  const hf = process.open()
  let attempts = 0
  const webhook = hf.job('webhook', (_n: number) => {
    attempts++
    throw Object.assign(new Error('status 429'), { retryAfterMs: 3_600_000 })
  })
  await webhook.startMany(
    hf,
    times(300, (input) => ({ input })),
  )
  await hf.worker([webhook]).drain()
  const updates = () =>
    process.statistic("select n_tup_upd from pg_stat_user_tables where relname = 'holdfast_work'")
  const before = await updates()
  await hf.worker([webhook]).drain()
  expect([attempts, (await updates()) - before]).toEqual([300, 0])
})
