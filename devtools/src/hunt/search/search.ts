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
   * How thoroughly to search:
   * - `splits` runs only the interleavings in which one action is interrupted once.
   * - `bodies` does the same, but also reports those in which only a response body is wrong.
   * - `schedules` goes on to other interleavings, as many as `options` allows.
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
  /**
   * The recorded SQL that the first action must send again. This guards against replaying it in a test file that runs a
   * different application.
   */
  readonly expected?: readonly string[] | undefined
  /**
   * The tables that each action must write when it is replayed, because the other action reads them. Without those
   * writes, finding no race would prove nothing. The list for action B may be missing: see `contestedTables`.
   */
  readonly contested?: readonly (readonly string[])[]
}
