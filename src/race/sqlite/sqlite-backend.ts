import { HoldfastError } from '../../core/errors.ts'

import type { SqliteDatabaseLike } from '../../store/sqlite/sqlite-client.ts'
import type { RaceBackend } from '../backend.ts'
import type { CreatedIds } from '../id-places.ts'
import type { SnapshotRow } from '../outcome.ts'
import type { Race, RaceDatabase } from '../race.ts'
import type { Trial } from '../remedy/propose.ts'
import { INDEX } from '../remedy/unique-index.ts'
import { wallClock } from '../virtual-globals.ts'
import { currentSqliteRedirect } from '../workers/redirect-sqlite.ts'
import { markIds } from './generated-ids.ts'
import { fileOf, moduleOf, type SqliteHandle } from './handle.ts'
import type { TaskTreatment } from './protocol.ts'
import { findSqliteTables, readSqliteRows, watchRowids } from './rows.ts'
import { sqliteRemedy } from './sqlite-remedy.ts'
import { saveSequences } from './sqlite-sequences.ts'
import { SqliteState } from './sqlite-state.ts'
import { SqliteWaits } from './sqlite-waits.ts'
import { TaskWorker } from './task-worker.ts'

interface SqliteBackendOptions {
  readonly stallMs: number
  /** The remedy to apply to the tasks, if any. */
  readonly trial: Trial | undefined
}

/**
 * Opens the SQLite backend. Calls to SQLite drivers are synchronous and cannot be suspended, so each task
 * runs in its own thread, which loads the race file.
 *
 * @throws CONFIG_INVALID if the race has no `module`, or if the database is not a file
 */
export async function openSqliteBackend(
  race: Race,
  { handle, close }: SqliteHandle,
  { stallMs, trial }: SqliteBackendOptions,
): Promise<RaceBackend> {
  const module = moduleOf(race)
  const names = Object.keys(race.definition.tasks)
  const workers: TaskWorker[] = []
  const state = new SqliteState(handle)
  const dropIndex = (): unknown => handle.exec(`drop index if exists ${INDEX}`)
  const end = async (): Promise<void> => {
    await Promise.all(workers.map((worker) => worker.end()))
    try {
      state.end()
      dropIndex()
    } finally {
      close()
    }
  }
  try {
    checkFile(race, handle)
    dropIndex() // A killed search may have left the index of a remedy.
    for (const [index, task] of names.entries()) {
      const rewriter = treatmentOf(task, trial)
      const worker = new TaskWorker({
        module,
        race: race.name,
        task,
        index,
        rewriter,
        redirect: currentSqliteRedirect(),
      })
      workers.push(worker)
      // Threads start one at a time, because the race file may write to the database while it loads.
      await worker.ready()
    }
  } catch (error) {
    await end()
    throw error
  }
  /** The rows after `setup`. They are read only once, because their ids are the same in every run. */
  let before: readonly SnapshotRow[] | undefined
  let readCreated: (() => CreatedIds) | undefined
  let restoreSequences: (() => void) | undefined
  return {
    db: database(handle),
    remedyFor: sqliteRemedy,
    nowMs: wallClock,
    async beforeSetup() {
      restoreSequences ??= saveSequences(handle)
      restoreSequences()
    },
    restoreRows: async () => state.restore(),
    findTables: async () => findSqliteTables(handle),
    async beforeTasks(tables) {
      before ??= readSqliteRows(handle, tables)
      readCreated ??= watchRowids(handle, tables)
    },
    read: async (tables) => ({
      ...markIds(tables.ids, before ?? [], readSqliteRows(handle, tables)),
      created: readCreated?.(),
    }),
    waits: (blockedAfterMs) => new SqliteWaits({ names, workers, stallMs, blockedAfterMs }),
    body: (index, _, seed, shiftsIds) => () => (workers[index] as TaskWorker).run(seed, shiftsIds),
    settle: async () => void (await Promise.all(workers.map((worker) => worker.reset()))),
    end,
  }
}

function treatmentOf(task: string, trial: Trial | undefined): TaskTreatment {
  return {
    ...(trial?.wrapped.includes(task) && { whole: trial.begin }),
    immediate: trial?.begin === 'begin immediate',
    again: trial?.again.includes(task) === true,
  }
}

function checkFile({ name }: Race, handle: SqliteDatabaseLike): void {
  if (fileOf(handle) === undefined) {
    throw new HoldfastError('CONFIG_INVALID', {
      subject: `race "${name}"`,
      problems: ['store must be a SQLite database in a file, because each task opens it in its own thread'],
    })
  }
}

/**
 * Adapts the handle for the race's `setup` and `invariant` callbacks. A query may contain several statements
 * if it has no parameters and returns no rows.
 */
function database(handle: SqliteDatabaseLike): RaceDatabase {
  return {
    async query(text, values = []) {
      const reads = /^\s*(select|with|values|pragma|explain)\b/i.test(text) || /\breturning\b/i.test(text)
      if (reads) {
        const rows = handle.prepare(text).all(...values)
        return { rows, rowCount: rows.length }
      }
      if (values.length > 0)
        return { rows: [], rowCount: Number(handle.prepare(text).run(...values).changes) }
      handle.exec(text)
      return { rows: [], rowCount: null }
    },
  }
}
