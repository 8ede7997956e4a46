import { orAbort } from '../../core/abort.ts'
import { Explorer } from '../explorer.ts'
import { poolOf } from '../pg-control-connection.ts'
import type { Race, ResolvedOptions } from '../race.ts'
import { type RaceReport, wantsRemedies, withRemedies } from '../report.ts'
import { moduleOf, sqliteOf } from '../sqlite/handle.ts'
import { type Clones, clonePg } from './pg-clones.ts'
import type { Redirect } from './protocol.ts'
import { cloneSqlite } from './sqlite-clones.ts'
import { WorkerPool } from './worker-pool.ts'

/**
 * Explores a race in `count` worker processes, each with a clone of the database. No task runs in this
 * process, so nothing is patched here. The workers are stopped and the clones dropped before the promise
 * settles. See docs/design/0017-race-workers.md.
 *
 * @throws RACE_CLONE_FAILED, RACE_MODULE_UNLOADABLE, RACE_WORKER_LOST, `signal.reason`, or any error of
 *   `explore`
 */
export async function exploreWithWorkers(
  race: Race,
  options: ResolvedOptions,
  count: number,
): Promise<RaceReport> {
  const module = moduleOf(race, 'each worker process loads this file')
  options.signal?.throwIfAborted()
  const clones = await cloneStore(race, module, count)
  const pool = new WorkerPool(count)
  let report: RaceReport
  try {
    options.signal?.throwIfAborted()
    const { redirects } = clones
    // An abort does not wait for running schedules. They end when their processes stop.
    report = await orAbort(search(race, options, pool, { module, redirects }), options.signal)
  } catch (error) {
    await pool.end()
    // Keep the original error. The next search drops any leftover clones.
    await clones.drop().catch(() => {})
    throw error
  }
  await pool.end()
  await clones.drop()
  return report
}

async function cloneStore(race: Race, module: string, count: number): Promise<Clones<Redirect>> {
  const sqlite = sqliteOf(race)
  if (sqlite === undefined) {
    const { redirects, drop } = await clonePg(poolOf(race), count)
    return { redirects: redirects.map((redirect) => ({ kind: 'pg', ...redirect })), drop }
  }
  const { redirects, drop } = cloneSqlite(sqlite.open(), module, count)
  return { redirects: redirects.map((redirect) => ({ kind: 'sqlite', ...redirect })), drop }
}

async function search(
  race: Race,
  options: ResolvedOptions,
  pool: WorkerPool,
  { module, redirects }: { readonly module: string; readonly redirects: readonly Redirect[] },
): Promise<RaceReport> {
  const { workers, signal, ...given } = options
  await pool.start(redirects.map((redirect) => ({ module, race: race.name, options: given, redirect })))
  const names = Object.keys(race.definition.tasks)
  const { report } = await new Explorer(race.name, names, options, pool).run()
  if (!wantsRemedies(report, options)) return report
  return withRemedies(report, await pool.remedies(report))
}
