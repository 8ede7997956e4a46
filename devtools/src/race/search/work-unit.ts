/** A work unit describes one schedule to run. */

import type { Snapshot } from '../oracle/noise.ts'
import type { RunOutcome } from '../oracle/outcome.ts'
import type { JudgedFinding, RefusedTask, TaskActivity } from '../report/report.ts'
import { seeded } from '../scheduler/random.ts'
import type { Choose } from '../scheduler/run-record.ts'
import type { StepStatement } from '../scheduler/task.ts'
import type { Footprint } from './footprint.ts'
import { follow, randomWalk, serially, withoutPreemption } from './preemption-search.ts'
import { byPriority } from './priority-search.ts'

export type WorkUnit =
  /** `draw` selects the tasks' random numbers. `pauseMs` is a real pause before each step. */
  | {
      readonly kind: 'serial'
      readonly order: readonly number[]
      readonly draw: number
      readonly pauseMs?: number
    }
  | { readonly kind: 'prefix' | 'replay'; readonly choices: readonly number[] }
  /** The first steps of a suggested schedule. If a chosen task is not ready, another task takes the step. */
  | { readonly kind: 'guess'; readonly choices: readonly number[] }
  | { readonly kind: 'walk'; readonly seed: number }
  | { readonly kind: 'priorities'; readonly seed: number; readonly depth: number; readonly steps: number }

export interface UnitResult {
  readonly choices: readonly number[]
  /** For each choice, the tasks that were ready. */
  readonly ready: readonly (readonly number[])[]
  /** For each step, the tables that it touched. Undefined if the steps were not analyzed. */
  readonly footprints: readonly Footprint[] | undefined
  readonly outcome: RunOutcome
  /** The statements of a serial order; undefined for other schedules. */
  readonly statements: readonly StepStatement[] | undefined
  /** The rows and results before timestamps and random values are normalized. Set only for serial orders. */
  readonly snapshot: Snapshot | undefined
  readonly activity: readonly TaskActivity[]
  /** The tasks that were refused only because of concurrency. */
  readonly refused: readonly RefusedTask[]
  /** True if the run had a wrong outcome that could not be reproduced. */
  readonly unrepeated: boolean
  /** The bug that this run revealed, if any. A serial order can reveal only bugs that need no concurrency. */
  readonly finding: JudgedFinding | undefined
  /** How long it took to detect each lock wait. */
  readonly blockedAfterMs: readonly number[]
}

/** Returns the function that chooses the task for each step of the unit. */
export function chooseOf(unit: WorkUnit, names: readonly string[]): Choose {
  switch (unit.kind) {
    case 'serial':
      return serially(unit.order)
    case 'prefix':
      return follow(
        unit.choices,
        (task) =>
          `task ${names[task]} was ready at this step in an earlier run, but is not ready now: the code is not deterministic`,
      )
    case 'guess': {
      const { choices } = unit
      return (ready, last, at) => {
        const choice = choices[at]
        return choice !== undefined && ready.includes(choice) ? choice : withoutPreemption(ready, last)
      }
    }
    case 'replay':
      return follow(
        unit.choices,
        (task) => `task ${names[task]} is next in the schedule, but is blocked or has ended`,
      )
    case 'walk':
      return randomWalk(seeded(unit.seed))
    case 'priorities':
      return byPriority({ ...unit, tasks: names.length, random: seeded(unit.seed) })
  }
}
