/** Counts the pages that workers and operators touch beside waiting jobs. The tests and `npm run bench -- growth` share it. */
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { readStatus } from '../../../src/admin/queries/status.ts'
import { internalsOf } from '../../../src/api/internals.ts'
import { Process, times, waitFor } from './growth.ts'

const WEEK_MS = 7 * 86_400_000
const JOBS = 40

export interface Backlog {
  readonly isDue: boolean
  readonly hasKeyEach: boolean
}

export const BACKLOGS: Record<string, Backlog> = {
  'delayed, one key': { isDue: false, hasKeyEach: false },
  'delayed, a key each': { isDue: false, hasKeyEach: true },
  'due, one key': { isDue: true, hasKeyEach: false },
  'due, a key each': { isDue: true, hasKeyEach: true },
}

/** Copies the only row of a table `count` times. That is much faster than so many starts. */
async function multiply(
  { pool }: Process,
  table: string,
  count: number,
  changed: Record<string, string>,
): Promise<void> {
  const { rows } = await pool.query<{ name: string }>(
    "select column_name as name from information_schema.columns where table_name = $1 and is_generated = 'NEVER'",
    [table],
  )
  const names = rows.map(({ name }) => name)
  await pool.query(`insert into holdfast.${table} (${names.join()})
    select ${names.map((name) => changed[name] ?? name).join()} from holdfast.${table}, generate_series(1, ${count - 1}) as i`)
  await pool.query('vacuum analyze')
}

/** Returns the pages of each operation beside `count` waiting jobs. */
export async function pagesBesideJobs(url: string, count: number, { isDue, hasKeyEach }: Backlog) {
  await using process = new Process(url)
  const hf = process.open()
  await hf.migrate()
  let [done, wanted] = [0, Infinity]
  // The rate holds back a due backlog with one key. One with many keys fills all slots after the wanted jobs.
  const job = hf.job(
    'sync',
    (_key: string, { signal }) => (++done > wanted ? once(signal, 'abort') : undefined),
    {
      key: (key) => key,
      concurrencyPerKey: 1,
      totalTimeoutMs: WEEK_MS,
      ratePerKey: { limit: JOBS, perMs: WEEK_MS },
    },
  )
  await job.start(hf, 'waiting', { delayMs: isDue ? 0 : WEEK_MS })
  await multiply(process, 'holdfast_work', count, {
    id: "'job ' || i",
    incarnation: 'i',
    place: 'i',
    ...(hasKeyEach && { work_key: "'key ' || i" }),
  })
  // The count of the backlog grows with it, and would fall into whichever operation passes a full minute. So it is claimed.
  await process.pool.query(`insert into holdfast.holdfast_history (at_ms, scope, handled, retried, failed, longest_wait, counted_by)
    select (floor(extract(epoch from now()) / 60) + minute) * 60000, '', 0, 0, 0, 0, 'another process' from generate_series(-1, 30) as minute`)
  const pages: Record<string, number> = {}
  const isIdle = !(isDue && hasKeyEach)
  if (isIdle) {
    await hf.worker([job]).drain()
    pages['idle drain'] = await process.pagesOf(1, () => hf.worker([job]).drain())
  }
  pages.status = await process.pagesOf(1, () => readStatus(internalsOf('test', hf).store))

  const worker = hf.worker([job])
  wanted = done + JOBS
  if (isIdle)
    pages['start of a worker'] = await process.pagesOf(1, async () => {
      const before = process.sent.length
      await worker.start()
      // `start` does not wait for the first claim, which walks the keys of a due backlog and costs more than all the rest.
      if (isDue) await waitFor(() => process.sent.slice(before).some((text) => text.includes('as walked')))
    })
  pages['job beside a busy key'] =
    (await process.pagesOf(1, async () => {
      if (isIdle)
        await job.startMany(
          hf,
          times(JOBS, () => ({ input: 'busy' })),
        )
      else await worker.start()
      await waitFor(() => done >= wanted)
    })) / JOBS
  const sent = process.sent.length
  pages['statement of a waiting worker'] =
    (await process.pagesOf(1, () => sleep(2_500))) / (process.sent.length - sent)
  await worker.stop({ drainTimeoutMs: 0 })
  return pages
}

/** Returns the pages of a worker's start, and of its first seconds, beside schedules that are not due. */
export async function pagesBesideSchedules(url: string, count: number): Promise<number> {
  await using process = new Process(url)
  const hf = process.open()
  await hf.migrate()
  const job = hf.job('digest', () => {})
  await job.schedule(hf, undefined, { id: 'first', cron: '0 0 29 2 *' })
  await multiply(process, 'holdfast_work_schedule', count, { name: "name || ' ' || i" })
  return await process.pagesOf(1, async () => {
    await hf.worker([job]).start()
    await sleep(2_000)
  })
}
