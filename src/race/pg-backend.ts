import { HoldfastError } from '../core/index.ts'
import type { RaceBackend } from './backend.ts'
import { interceptHttp } from './intercept-http.ts'
import { interceptPg, type RawClient } from './intercept-pg.ts'
import { Pace } from './lock-watch.ts'
import { watchOutsideTraffic } from './outside-traffic.ts'
import { findTables, readSnapshotRows } from './pg-rows.ts'
import { PgSequences } from './pg-sequences.ts'
import { currentTransaction, PgState } from './pg-state.ts'
import { PgWaits } from './pg-waits.ts'
import { openControl, poolOf, type Race, type ResolvedOptions } from './race.ts'
import { readRelations } from './relations.ts'
import type { Treatment } from './remedy/treatment.ts'
import { dropIndex } from './remedy/unique-index.ts'
import { withBody } from './returned.ts'
import type { DriverClient } from './task.ts'
import { claimDatabase } from './turns.ts'
import { virtualise, wallClock } from './virtual.ts'

/** Opens the backend for PostgreSQL. The tasks run in this thread and use the patched `pg` driver. */
export async function openPgGround(
  race: Race,
  { stallMs, seconds }: Pick<ResolvedOptions, 'stallMs' | 'seconds'>,
  treatment?: Treatment,
): Promise<RaceBackend> {
  const pool = poolOf(race)
  const control = await openControl(pool, { stallMs })
  try {
    await claimDatabase(race.name, control, seconds * 1_000)
  } catch (error) {
    await control.end()
    throw error
  }
  const tasks = Object.keys(race.definition.tasks).length
  const sequences = new PgSequences(control)
  const [volatileFunctions, sortedViews] = [new Set<string>(), new Set<string>()]
  const databases = new Set<string>()
  const undo = [
    interceptPg(pool, {
      taskCount: tasks,
      used: (client) => databases.add(databaseOf(client)),
      volatileFunctions,
      sortedViews,
      isGeneratedId: (value) => sequences.isId(value),
      treatment,
    }),
    interceptHttp(),
    virtualise(),
    watchOutsideTraffic(),
  ]
  const pace = new Pace()
  const state = new PgState(control)
  let waits: PgWaits | undefined
  let aheadMs = 0
  let mark = '0'
  const end = async (): Promise<void> => {
    for (const step of undo) await step()
    // The database may be gone, and then there is nothing to restore.
    await sequences.end().catch(() => {})
    try {
      await state.end()
    } finally {
      await control.end()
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
    beforeSetup: () => sequences.restore(),
    async beforeTasks({ large }) {
      await sequences.lift()
      if (large) mark = await currentTransaction(control)
    },
    serialOrdersRan: () => sequences.rest(),
    restoreRows: () => state.restore(),
    async findTables() {
      for (const { name, kind } of await findOwn(control))
        (kind === 'view' ? sortedViews : volatileFunctions).add(name)
      return findTables(control)
    },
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
      waits = new PgWaits({ control, stallMs, blockedAfterMs, pace })
      return waits
    },
    body: (_, task) => () => withBody(task),
    settle: async () => waits?.rollBackLeft(),
    end,
  }
}

/** Describes a client's database. The host is omitted, because one machine can have many names. */
function databaseOf({ database, port }: DriverClient): string {
  return `"${database}" on port ${port}`
}

/**
 * @throws CONFIG_INVALID if the tasks use only other databases, because the search would then miss every race
 */
function checkDatabase({ name }: Race, compared: string, used: ReadonlySet<string>): void {
  if (used.size === 0 || used.has(compared)) return
  throw new HoldfastError('CONFIG_INVALID', {
    subject: `race "${name}"`,
    problems: [
      `store is the database ${compared}, but the tasks use ${[...used].join(' and ')}: connect both to the same database`,
    ],
  })
}

const CLOCK_SAMPLES = 3

/**
 * Returns how far the database's clock is ahead of the local clock.
 *
 * The database reads its clock at an unknown moment between request and reply, so the samples yield only a
 * range. If the range includes zero, the result is zero. Otherwise it is the upper bound: if the tasks' clock
 * were behind, they would not see that a row from `setup` is due.
 */
async function databaseClock(control: RawClient): Promise<number> {
  let [leastMs, mostMs] = [Number.NEGATIVE_INFINITY, Number.POSITIVE_INFINITY]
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

/**
 * Finds the user-defined functions that may write and the views that sort their rows. The CASE stops the
 * server from printing the definitions of all system views, which takes as long as 30 schedules.
 */
async function findOwn(control: RawClient): Promise<{ name: string; kind: 'function' | 'view' }[]> {
  const { rows } = await control.query(`
    select lower(proname) as name, 'function' as kind from pg_catalog.pg_proc
    where oid >= 16384 and provolatile = 'v' and prorettype <> 'trigger'::regtype
    union select lower(relname), 'view' from pg_catalog.pg_class
    where case when oid >= 16384 and relkind = 'v' then pg_catalog.pg_get_viewdef(oid) ~* 'order by' end`)
  return rows
}
