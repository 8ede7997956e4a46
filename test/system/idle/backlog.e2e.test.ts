/**
 * Counts what a backlog of short jobs costs, and checks that its fast claim obeys the limits.
 * @module-tag slow
 */
import { once } from 'node:events'
import { describe, expect, it, onTestFinished } from 'vitest'
import { replacementIfOlderThan } from '#support/packages/postgres-release'
import { freshDatabase } from '#support/postgres'
import { startPostgres } from '#support/postgres-server'
import { until } from '#support/wait'
import { Process, times } from './growth.ts'

const itemsOf = (count: number) => times(count, (input) => ({ input }))

async function openDatabase(): Promise<string> {
  const { url, drop } = await freshDatabase('migrated')
  onTestFinished(drop)
  return url
}

describe.each([
  ['no limit', {}],
  ['a limit', { concurrency: 20 }],
  ['a limit per key', { key: (n: number) => `k${n % 200}`, concurrencyPerKey: 1 }],
])('a backlog with %s', (_name, limits) => {
  const JOBS = 600

  it.each(['before', 'after'])('is cheap if the tables were analyzed %s its start', async (when) => {
    await using process = new Process(await openDatabase())
    const hf = process.open()
    let done = 0
    const job = hf.job('mail', (_n: number) => void done++, limits)
    if (when === 'before') await process.pool.query('analyze')
    await job.startMany(hf, itemsOf(JOBS))
    if (when === 'after') await process.pool.query('analyze')
    await hf.worker([job], { concurrency: 20 }).start()
    await until(() => done === JOBS)
    await hf.close()

    const scanned = "select seq_tup_read from pg_stat_user_tables where relname = 'holdfast_work_call'"
    expect.soft(await process.statistic(scanned)).toBeLessThan(JOBS)
    const looked = "select sum(idx_tup_read) from pg_stat_user_indexes where relname like 'holdfast_work%'"
    expect.soft((await process.statistic(looked)) / JOBS).toBeLessThan(JOBS / 3)
    const claims = process.sent.filter((text) => text.includes('set begun = 1'))
    const scheduled = claims.filter((text) => text.trimStart().startsWith('update'))
    expect(scheduled.length).toBeLessThan(claims.length / 2)
  })
})

describe.each(['read committed', 'repeatable read'])('with the default isolation %s', (isolation) => {
  it.each([
    ['a limit', { concurrency: 3 }, 3],
    ['a limit per key', { key: () => 'ada', concurrencyPerKey: 3 }, 3],
  ])('workers that claim at the same time obey %s', async (_name, limits, most) => {
    const url = new URL(await openDatabase())
    url.searchParams.set('options', `-c default_transaction_isolation=${isolation.replace(' ', '\\ ')}`)
    const processes = times(6, () => new Process(url.href, 3))
    onTestFinished(async () => {
      for (const process of processes) await process[Symbol.asyncDispose]()
    })
    let [done, inside, mostInside] = [0, 0, 0]
    for (const [index, process] of processes.entries()) {
      const hf = process.open()
      async function work(_n: number): Promise<void> {
        mostInside = Math.max(mostInside, ++inside)
        await until(() => mostInside >= most) // on a busy machine, short jobs might never overlap
        await process.pool.query('select pg_sleep(0.01)')
        inside--
        done++
      }
      const job = hf.job('mail', work, limits)
      await hf.worker([job], { concurrency: 1, pollIntervalMs: 10 }).start()
      if (index === processes.length - 1) await job.startMany(hf, itemsOf(200))
    }
    await until(() => done === 200)
    expect(mostInside).toBe(most)
  })
})

it('finds the jobs of other keys without reading the backlog of the only key that the statistics know', async () => {
  const [HOT, OTHERS] = [5_000, 200]
  await using process = new Process(await openDatabase())
  const hf = process.open()
  let done = 0
  const job = hf.job('import', (n: number, { signal }) => (n < 0 ? once(signal, 'abort') : void done++), {
    key: String,
    concurrencyPerKey: 1,
  })
  await job.startMany(hf, Array(HOT).fill({ input: -1 }))
  await process.pool.query('vacuum analyze holdfast.holdfast_work')
  await job.startMany(hf, itemsOf(OTHERS))
  const worker = hf.worker([job])
  await worker.start()
  await until(() => done === OTHERS)
  await worker.stop({ drainTimeoutMs: 0 })
  const looked = "select sum(idx_tup_read) from pg_stat_user_indexes where relname = 'holdfast_work'"
  expect(await process.statistic(looked)).toBeLessThan((HOT * OTHERS) / 4)
})

it('touches no more pages per job of three busy keys if their backlog is ten times as long', async () => {
  const JOBS = 150
  async function pagesPerJob(backlog: number): Promise<number> {
    // On a shared server, another test's open transaction would keep dead rows visible, which costs pages too.
    await using server = await startPostgres({}, replacementIfOlderThan(15))
    await using process = new Process(server.url)
    const hf = process.open()
    await hf.migrate()
    let done = 0
    const job = hf.job('sync', (_n: number) => void done++, { key: (n) => `k${n % 3}`, concurrencyPerKey: 1 })
    await job.startMany(hf, itemsOf(backlog))
    await process.pool.query('vacuum analyze holdfast.holdfast_work')
    const pages = await process.pagesOf(1, async () => {
      const worker = hf.worker([job])
      await worker.start()
      await until(() => done >= JOBS)
      await worker.stop()
    })
    return pages / done
  }
  // The indexes of the longer backlog can have one more level.
  expect(await pagesPerJob(10_000)).toBeLessThan(1.5 * (await pagesPerJob(1_000)))
})
