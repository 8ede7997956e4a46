import type { RaceFinding, RaceOptions } from '../../race/index.ts'
import type { HuntScenario } from '../model.ts'
import type { Split } from '../plan/splits.ts'
import type { Calls } from './findings/rank.ts'

/**
 * Describes the search of two actions for races. A *split* is a schedule in which one action is interrupted once, and
 * the whole other action runs in the gap. A *conflict* is the set of statements that a split tests.
 */
export interface Search {
  readonly scenario: HuntScenario
  readonly options: RaceOptions
  /**
   * `splits` runs only the splits. `bodies` also confirms the splits in which only a response's body differs.
   * `schedules` goes on with other schedules, as many as `options` allows.
   */
  readonly depth: 'splits' | 'bodies' | 'schedules'
  /** Returns the id of the conflict that a split tests. `task` is the interrupted action: 0 for A, and 1 for B. */
  conflictOf?(task: 0 | 1, split: Split): string
  /** The ids of the conflicts whose splits have already run, and are skipped. */
  readonly searched?: ReadonlySet<string> | undefined
  /** After this time, no further split begins, and the verdict is incomplete. Without this option, all splits run. */
  readonly sliceSeconds?: number
  /** True if an earlier search has confirmed this finding. */
  isKnown?(finding: RaceFinding, calls: Calls): boolean
  /** The first action must send these statements. This shows that the process runs the recorded code. */
  readonly expected?: readonly string[] | undefined
  /**
   * For each action, the tables in which it writes what the other reads. If it does not write them when it is repeated,
   * the search does not count as passed. The second action is omitted if it was recorded on other rows.
   */
  readonly contested?: readonly (readonly string[])[]
}
