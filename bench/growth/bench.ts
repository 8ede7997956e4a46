import { Logger, makeWorkerUtils, run } from 'graphile-worker'
import { PgBoss } from 'pg-boss'
import {
  idleDrain,
  idleLeaders,
  idleStores,
  idleWrites,
  jobsUnderSnapshot,
  type Pass,
  Process,
  pagesBesideIdle,
  standbyStatements,
  startEvents,
  times,
  underSnapshot,
  waitFor,
} from '../../test/system/idle/growth.ts'
import { BACKLOGS, pagesBesideJobs } from '../../test/system/idle/waiting-jobs.ts'
import type { Bench } from '../lib/bench.ts'
import { atMost, type BenchTarget, type Sample, toRows } from '../lib/report.ts'
import { withDatabase } from '../lib/server.ts'

/** All systems publish and handle in batches, are woken at once, and use the pool that is measured. */
const SYSTEMS: Record<string, (process: Process) => Promise<{ pass: Pass; stop?(): Promise<void> }>> = {
  holdfast: async (process) => ({ pass: await startEvents(process) }),
  async 'graphile-worker'({ pool }) {
    const shared = { pgPool: pool, logger: new Logger(() => () => {}) }
    const utils = await makeWorkerUtils(shared)
    await utils.migrate()
    let left = 0
    const worker = { concurrentJobs: 4, localQueue: { size: 500 }, completeJobBatchDelay: 0 }
    const runner = await run({
      ...shared,
      noHandleSignals: true,
      taskList: { t: () => void left-- },
      preset: { worker },
    })
    async function pass(count: number) {
      left += count
      await utils.addJobs(times(count, (n) => ({ identifier: 't', payload: { n } })))
      await waitFor(() => left <= 0)
    }
    return { pass, stop: () => runner.stop() }
  },
  async 'pg-boss (notify)'({ pool }) {
    const boss = new PgBoss({ db: { executeSql: (text, values) => pool.query(text, values) } })
    await boss.start()
    await boss.createQueue('t')
    let left = 0
    const id = await boss.work('t', { batchSize: 500 }, async (jobs) => {
      left -= jobs.length
    })
    async function pass(count: number) {
      left += count
      await boss.insert(
        't',
        times(count, (n) => ({ data: { n } })),
      )
      boss.notifyWorker(id)
      await waitFor(() => left <= 0)
    }
    return { pass, stop: () => boss.stop() }
  },
}

/** Counts pages, statements, connections and WAL. Counts repeat, so there is only one round. */
export const bench: Bench = {
  async run({ serverUrl, scale, only = '', progress }) {
    const samples: Sample[] = []
    const targets: BenchTarget[] = []
    const on = <T>(work: (url: string) => Promise<T>) => withDatabase(serverUrl, work)
    function note(metric: string, unit: string, value: number, target?: number, system = 'holdfast'): void {
      samples.push({ system, metric, unit, value })
      if (target !== undefined) targets.push(atMost(metric, value, target))
      progress(`${metric}: ${system}: ${value.toFixed(1)} ${unit}`)
    }
    const measures = {
      async snapshot() {
        for (const [system, start] of Object.entries(SYSTEMS))
          await on(async (url) => {
            await using process = new Process(url)
            process.reserved = system === 'graphile-worker' ? 1 : 0
            const { pass, stop } = await start(process)
            const { first, last } = await underSnapshot(url, 60_000 * scale, process, pass)
            await stop?.()
            note('snapshot, first events', 'pages', first, undefined, system)
            note('snapshot, last events', 'pages', last, undefined, system)
            if (system === 'holdfast') note('snapshot, growth', 'times', last / first, 3)
          })
      },
      async backup() {
        const { first, last } = await on((url) => jobsUnderSnapshot(url, Math.ceil(100_000 * scale)))
        note('backup, first jobs', 'pages', first)
        note('backup, last jobs', 'pages', last, 400)
      },
      async consumers() {
        const alone = await on((url) => pagesBesideIdle(url, 0))
        note(
          'pages beside 49 idle consumers',
          'times',
          (await on((url) => pagesBesideIdle(url, 49))) / alone,
          2,
        )
      },
      standby: async () => note('7 standby workers', 'statements/event', await on(standbyStatements), 3),
      async wal() {
        const bytes = await on((url) => idleWrites(url, 50, "pg_current_wal_insert_lsn() - '0/0'"))
        note('WAL of 50 idle consumers', 'kB/s', bytes / 1_000, 4)
      },
      leaders: async () =>
        note('30 idle leaders', 'statements/s', await on((url) => idleLeaders(url, 10_000)), 15),
      drain: async () => note('idle drain', 'statements', await on(idleDrain), 100),
      async jobs() {
        for (const [name, backlog] of Object.entries(BACKLOGS)) {
          const few = await on((url) => pagesBesideJobs(url, 10_000, backlog))
          const many = await on((url) => pagesBesideJobs(url, Math.max(10_000, 1_000_000 * scale), backlog))
          for (const [operation, pages] of Object.entries(few)) {
            note(`jobs ${name}: ${operation}`, 'pages', pages)
            note(`jobs ${name}: ${operation}, growth`, 'times', (many[operation] as number) / pages, 2)
          }
        }
      },
      async stores() {
        const count = Math.ceil(200 * scale)
        const { connections, statements } = await on((url) => idleStores(url, count, 20_000))
        note(`connections of ${count} idle stores`, 'connections', connections, 12)
        note(`statements of ${count} idle stores`, 'statements/s', statements, 1.5 * count)
      },
    }
    for (const [name, measure] of Object.entries(measures)) if (name.includes(only)) await measure()
    return { bench: 'growth', rows: toRows(samples), targets }
  },
}
