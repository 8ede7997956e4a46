import type { RaceFinding, RaceOptions } from '../../race/index.ts'
import type { HuntScenario } from '../model.ts'
import type { Split } from '../plan/splits.ts'
import type { Calls } from './findings/rank.ts'

/** The search of two actions. */
export interface Search {
  readonly scenario: HuntScenario
  readonly options: RaceOptions
  /**
   * `splits` runs only the splits. `bodies` also confirms those in which only a body differs. `schedules` goes on
   * with other schedules, as many as `options` allows.
   */
  readonly depth: 'splits' | 'bodies' | 'schedules'
  /** Returns the id of the conflict that a split of A (0) or B (1) searches. */
  conflictOf?(task: 0 | 1, split: Split): string
  /** The conflicts whose splits need not run again. */
  readonly searched?: ReadonlySet<string> | undefined
  /** After so long, no further split begins, and the verdict is not complete. Without this, all splits run. */
  readonly sliceSeconds?: number
  /** True if an earlier search has confirmed this finding. */
  isKnown?(finding: RaceFinding, calls: Calls): boolean
  /** The first action must send these statements. This shows that the process runs the recorded code. */
  readonly expected?: readonly string[] | undefined
  /** For each action that starts from its own recorded rows, the tables that it must write for a verdict. */
  readonly contested?: readonly (readonly string[])[]
}
