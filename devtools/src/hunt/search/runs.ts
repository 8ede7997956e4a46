/**
 * Runs *schedules* of two actions: orders in which their statements reach the database. The *explorer*, the search
 * engine of `race`, can then continue on the same connection, and reuses these runs instead of repeating them.
 */

import type { Snapshot } from '../../race/oracle/noise.ts'
import { openPgBackend } from '../../race/postgres/pg-backend.ts'
import { type Race, type RaceOptions, type ResolvedOptions, resolveRaceOptions } from '../../race/race.ts'
import type { Run } from '../../race/scheduler/run-record.ts'
import type { Step } from '../../race/scheduler/task.ts'
import { type ExecutedSchedule, Execution } from '../../race/search/execution.ts'
import { type Exploration, Explorer } from '../../race/search/explorer.ts'
import { ScheduleRunner } from '../../race/search/schedule-runner.ts'
import { faultWithoutConcurrency } from '../../race/search/serial-faults.ts'
import { chooseOf, type WorkUnit } from '../../race/search/work-unit.ts'
import type { SqlCatalog } from '../../sql/catalog.ts'

export const STALL_MS = 10_000

export interface PairRun {
  readonly results: Run['results']
  readonly steps: readonly Step[]
  /** The statements of the first and of the second action. */
  readonly sent: readonly [readonly Step[], readonly Step[]]
  readonly catalog: SqlCatalog
  readonly snapshot: Snapshot
  /** True after a deadlock, or if a transaction or a lock has stayed open. */
  readonly isFaulty: boolean
}

/** Runs the actions once. An array such as `[1, 0]` gives a serial order, and a `WorkUnit` any other schedule. */
export type RunPair = (unit: number[] | WorkUnit) => Promise<PairRun>

export type Explore = (
  hints: Pick<Race, 'guesses' | 'onlyGuesses' | 'isKnown'>,
  options: ResolvedOptions,
) => Promise<Exploration>

export async function withRuns<T>(
  race: Race,
  use: (run: RunPair, explore: Explore) => Promise<T>,
  given: RaceOptions = {},
): Promise<T> {
  const options = resolveRaceOptions('hunt', { stallTimeoutMs: STALL_MS, ...given })
  const names = Object.keys(race.definition.tasks)
  const backend = await openPgBackend(race, options)
  const execution = new Execution(race, options, backend)
  const latest = new Map<string, ExecutedSchedule>()
  const run: RunPair = async (schedule) => {
    const unit: WorkUnit = Array.isArray(schedule) ? { kind: 'serial', order: schedule, draw: 0 } : schedule
    const executed = await execution.run(chooseOf(unit, []))
    latest.set(keyOf(unit), executed)
    const { results, steps, deadlock } = executed.run
    const sentBy = (name?: string): Step[] =>
      steps.filter(({ task, kind }) => task === name && kind === 'statement')
    return {
      results,
      steps,
      sent: [sentBy(names[0]), sentBy(names[1])],
      catalog: backend.catalog(),
      snapshot: executed.snapshot,
      isFaulty: (deadlock ?? faultWithoutConcurrency(names, executed)) !== undefined,
    }
  }
  // Returns the result of an earlier run, if the explorer can reuse it instead of running the schedule again. The
  // explorer runs each serial order twice in a row (`draw` counts from 0), to detect state that leaks between runs. Its
  // second run can therefore only reuse a result if such leaks are already ruled out (`isSteady`).
  const earlier = (unit: WorkUnit) =>
    unit.kind === 'guess' || (unit.kind === 'serial' && unit.draw === 1 && race.isSteady)
      ? latest.get(keyOf(unit))
      : undefined
  const explore: Explore = (hints, limits) => {
    const hinted = { ...race, ...hints }
    const runner = new ScheduleRunner(hinted, backend, execution, earlier)
    return new Explorer(race.name, names, limits, runner, hinted).run()
  }
  try {
    return await use(run, explore)
  } finally {
    await backend.end()
  }
}

function keyOf(unit: WorkUnit): string {
  return JSON.stringify({ ...unit, draw: undefined })
}
