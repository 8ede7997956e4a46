import { HoldfastError } from 'holdfast/internal'
import { EMPTY_CATALOG, readSqlCatalog, type SqlCatalog } from '../../sql/catalog.ts'
import { loadSqlParser } from '../../sql/parser.ts'
import type { Relations } from '../../sql/relations.ts'
import type { SnapshotRow, Tables } from '../oracle/outcome.ts'
import type { Race, RaceDatabase, ResolvedOptions } from '../race.ts'
import { interceptHttp } from '../sandbox/intercept-http.ts'
import { watchOutsideTraffic } from '../sandbox/outside-traffic.ts'
import { virtualise } from '../sandbox/virtual-globals.ts'
import type { LockWaitDetector } from '../scheduler/lock-wait-detector.ts'
import { wallClock } from '../scheduler/real-time.ts'
import type { DriverClient } from '../scheduler/task.ts'
import { claimDatabase } from './claim-database.ts'
import type { InterceptedTrial, Interception } from './enqueue-query.ts'
import { interceptPg, type RawClient } from './intercept-pg.ts'
import { LockCheckTiming, PgLockWaitDetector } from './lock-wait-detection.ts'
import { readRelations } from './pg-catalog.ts'
import { closeControl, openControl, poolOf, prepared } from './pg-control-connection.ts'
import { findTables, readSnapshotRows } from './pg-read-rows.ts'
import { currentTransaction, PgRowRestorer } from './pg-restore-rows.ts'
import { PgSequences } from './pg-sequences.ts'
import { SessionStates } from './session-state.ts'
import { dropIndex } from './unique-index.ts'

/** The rows after a run, with generated ids marked. `value()` marks the ids in a task's result. */
export interface MarkedRows {
  readonly rows: readonly SnapshotRow[]
  value(value: unknown): unknown
}

/** The database on which a race runs. Its driver is intercepted until `end` is called. */
export interface PgBackend {
  /** The connection for `setup` and `invariant`. Tasks do not use it. */
  readonly db: RaceDatabase
  /** The clock of the database, in milliseconds since 1970. */
  nowMs(): number
  beforeSetup(): Promise<void>
  /** Called after each `setup`, before the tasks start. */
  beforeTasks(tables: Tables): Promise<void>
  /** Called after the serial orders have run. By then the backend knows which sequences the tasks use. */
  serialOrdersRan(): void
  /** Used if the race has no `setup`. The first call saves all rows. Later calls and `end` restore them. */
  restoreRows(): Promise<void>
  /** Finds the tables to compare. Called after the first `setup`. */
  findTables(): Promise<Tables>
  /** Returns the views, functions and triggers that `findTables` has found. */
  catalog(): SqlCatalog
  read(tables: Tables): Promise<MarkedRows>
  /**
   * Reads the foreign keys, triggers and defaults of the tables. The search needs them to decide which steps
   * are independent. Returns undefined if statements cannot be analyzed on this database.
   */
  readRelations(): Promise<Relations | undefined>
  /** Creates the lock wait detector for one schedule. */
  waits(blockedAfterMs: number[]): LockWaitDetector
  /** Called after the last step of a schedule, before the rows are read. */
  settle(): Promise<void>
  end(): Promise<void>
}

/** Opens the PostgreSQL backend. If the tasks run in this process, also patches the `pg` driver and the globals. */
export async function openPgBackend(
  race: Race,
  { stallTimeoutMs, seconds }: Pick<ResolvedOptions, 'stallTimeoutMs' | 'seconds'>,
  trial?: InterceptedTrial,
): Promise<PgBackend> {
  const pool = poolOf(race)
  await loadSqlParser()
  const control = await openControl(pool, { stallTimeoutMs })
  try {
    await claimDatabase(race.name, control, seconds * 1_000)
  } catch (error) {
    await control.end()
    throw error
  }
  const tasks = Object.keys(race.definition.tasks).length
  const sequences = new PgSequences(control)
  const sessions = new SessionStates()
  let catalog = EMPTY_CATALOG
  const databases = new Set<string>()
  const interception: Interception = {
    taskCount: tasks,
    used: (client) => databases.add(databaseOf(client)),
    catalog: () => catalog,
    sessions,
    isGeneratedId: (value) => sequences.isId(value),
    rewriter: trial?.rewriter,
    trial,
  }
  const { remote } = race
  remote?.intercept(interception)
  const undo = remote
    ? [remote.drain]
    : [interceptPg(pool, interception), interceptHttp(), virtualise(), watchOutsideTraffic()]
  const timing = new LockCheckTiming()
  const state = new PgRowRestorer(control)
  let waits: PgLockWaitDetector | undefined
  let aheadMs = 0
  let mark = '0'
  const end = async (): Promise<void> => {
    for (const step of undo) await step()
    // The database may be gone, and then there is nothing to restore.
    await sequences.end().catch(() => {})
    try {
      await state.end()
    } finally {
      await closeControl(pool, control)
    }
  }
  try {
    await dropIndex(control)
    aheadMs = await databaseClock(control)
  } catch (error) {
    await end()
    throw error
  }
  return {
    db: control,
    nowMs: () => wallClock() + aheadMs,
    async beforeSetup() {
      await remote?.drain()
      await sequences.restore()
    },
    async beforeTasks({ large }) {
      await sequences.moveToHighRanges()
      if (large) mark = await currentTransaction(control)
    },
    serialOrdersRan: () => sequences.skipUnused(),
    restoreRows: () => state.restore(),
    async findTables() {
      catalog = await readSqlCatalog({ query: (text) => control.query(prepared(text)) })
      return findTables(control)
    },
    catalog: () => catalog,
    readRelations: () => readRelations(control),
    async read(tables) {
      checkDatabase(race, databaseOf(control), databases)
      const rows = await readSnapshotRows(control, tables, mark)
      return {
        rows: rows.map(({ t, r }) => ({ t, r: sequences.marked(r) as typeof r })),
        value: (value) => sequences.marked(value),
      }
    },
    waits(blockedAfterMs) {
      waits = new PgLockWaitDetector({
        control,
        stallTimeoutMs,
        blockedAfterMs,
        timing,
        isRemote: remote !== undefined,
      })
      return waits
    },
    async settle() {
      await waits?.rollBackOpenTransactions()
      await sessions.settle()
    },
    end,
  }
}

/** Describes a client's database. The host is omitted, because one machine can have many names. */
function databaseOf({ database, port }: DriverClient): string {
  return `"${database}" on port ${port}`
}

/** @throws CONFIG_INVALID if no task uses the store's database. The search would miss every race. */
function checkDatabase({ name }: Race, compared: string, used: ReadonlySet<string>): void {
  if (used.size === 0 || used.has(compared)) return
  throw new HoldfastError('CONFIG_INVALID', {
    subject: `race "${name}"`,
    problems: [
      `the store option points to the database ${compared}, ` +
        `but the tasks use ${[...used].join(' and ')}: ` +
        'connect the store and the tasks to the same database',
    ],
  })
}

const CLOCK_SAMPLES = 3

/**
 * Returns how far the database's clock is ahead of the local clock.
 *
 * Network delay means that we can measure only a range. Returns zero if the range includes zero, and its
 * upper bound if not. A lower estimate could make the tasks see timestamps from `setup` as future times.
 */
async function databaseClock(control: RawClient): Promise<number> {
  let leastMs = Number.NEGATIVE_INFINITY
  let mostMs = Number.POSITIVE_INFINITY
  for (let sample = 0; sample < CLOCK_SAMPLES; sample += 1) {
    const askedMs = wallClock()
    const { rows } = await control.query(
      'select extract(epoch from pg_catalog.clock_timestamp()) * 1000 as ms',
    )
    // Add 1 because the local clock truncates to whole milliseconds.
    leastMs = Math.max(leastMs, Number(rows[0].ms) - (wallClock() + 1))
    mostMs = Math.min(mostMs, Number(rows[0].ms) - askedMs)
  }
  return leastMs <= 0 && mostMs >= 0 ? 0 : mostMs
}
