import type { RaceFinding, RaceOptions } from '../../race/index.ts'
import type { HuntScenario } from '../model.ts'
import type { Split } from '../plan/splits.ts'
import type { Calls } from './findings/rank.ts'

/**
 * Describes the search of two actions for races. A *split* is a schedule in which one action is interrupted once, while
 * the other action runs from start to finish. A *conflict* is the set of statements that a split tests.
 */
export interface Search {
  readonly scenario: HuntScenario
  readonly options: RaceOptions
  /**
   * How thoroughly to search. `splits` runs only the schedules with a single interruption. `bodies` also confirms those
   * in which only a response body differs. `schedules` continues with other schedules, as many as `options` allows.
   */
  readonly depth: 'splits' | 'bodies' | 'schedules'
  /** Returns the id of the conflict that a split tests. `task` is the interrupted action: 0 for A, and 1 for B. */
  conflictOf?(task: 0 | 1, split: Split): string
  /** The ids of conflicts to skip, because they have already been searched. */
  readonly searched?: ReadonlySet<string> | undefined
  /** After this time, the search pauses and returns an incomplete verdict. Without this option, it never pauses. */
  readonly sliceSeconds?: number
  /** True if an earlier search has confirmed this finding. */
  isKnown?(finding: RaceFinding, calls: Calls): boolean
  /** The first action must send these statements. This shows that the process runs the recorded code. */
  readonly expected?: readonly string[] | undefined
  /**
   * For each action, the tables in which it writes data that the other reads. The search passes only if the replay
   * writes these tables too. The second action is omitted if it was recorded with different initial rows.
   */
  readonly contested?: readonly (readonly string[])[]
}
