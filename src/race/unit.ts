/** One schedule to run, and what came of it, as plain data: both may cross to another process. */
import type { Footprint } from './footprint.ts'
import type { IdPlaces } from './id-places.ts'
import type { StepStatement } from './interruptions.ts'
import type { NoiseData, Snapshot } from './noise.ts'
import type { RunOutcome } from './outcome.ts'
import { byPriority } from './priorities.ts'
import { seeded } from './random.ts'
import type { JudgedFinding } from './report.ts'
import type { Choose } from './scheduler.ts'
import { follow, goOn, randomWalk, serially } from './search.ts'

export type Unit =
  /** `draw`: which random numbers the tasks get. `pauseMs`: real time that passes before each step. */
  | {
      readonly kind: 'serial'
      readonly order: readonly number[]
      readonly draw: number
      readonly pauseMs?: number
      /** The database generates ids that no other number resembles. */
      readonly shiftsIds?: boolean | undefined
    }
  | { readonly kind: 'prefix' | 'replay'; readonly choices: readonly number[] }
  /** A prefix that may not be possible: the schedule then goes on without it. */
  | { readonly kind: 'guess'; readonly choices: readonly number[] }
  | { readonly kind: 'walk'; readonly seed: number }
  | { readonly kind: 'priorities'; readonly seed: number; readonly depth: number; readonly steps: number }

/** What came of a unit. */
export interface Ran {
  readonly choices: readonly number[]
  /** Which tasks could have been chosen, per choice. */
  readonly ready: readonly (readonly number[])[]
  /** One per choice; undefined where the steps are not understood. */
  readonly footprints: readonly Footprint[] | undefined
  readonly outcome: RunOutcome
  /** The statements of a serial order; undefined for other schedules. */
  readonly statements: readonly StepStatement[] | undefined
  /** Of a serial order: what the noise is learned from. */
  readonly snapshot: Snapshot | undefined
  /** What each task did. */
  readonly activity: readonly TaskActivity[]
  /** Tasks that were refused, although no serial order refuses them. */
  readonly refused: readonly Refused[]
  /** The run ended as no serial order does, but not when it was repeated. */
  readonly unrepeated: boolean
  /** Of a serial order: only what is wrong without concurrency. */
  readonly finding: JudgedFinding | undefined
  /** Milliseconds from sending a statement to knowing that it is blocked, one entry each. */
  readonly blockedAfterMs: readonly number[]
}

/** What one task did in a run, as evidence that something was tested. */
export interface TaskActivity {
  readonly task: string
  /** Statements, and yield points. */
  readonly steps: number
  readonly rowsWritten: number
  /** As JSON; undefined if it failed. */
  readonly returned: string | undefined
  readonly error: string | undefined
  /** The task returned, but only to report this failure: a wrong statement, or an HTTP status from 400. */
  readonly caught: string | undefined
  /** Servers with which it exchanged data out of the explorer's control. */
  readonly outside: readonly string[]
}

export interface Refused {
  readonly task: string
  readonly error: string
}

/** What a serial order did. */
export interface SerialOutcome {
  readonly order: readonly number[]
  readonly snapshot: Snapshot
}

/** What the serial orders have shown, by which all other runs are judged. */
export interface Known {
  readonly noise: NoiseData
  readonly idPlaces: IdPlaces
  readonly serial: readonly SerialOutcome[]
}

/** Runs units: here, or in other processes. */
export interface UnitRunner {
  /** How many units may be under way at once. */
  readonly width: number
  /** @throws what the schedule ends with: a divergence, an uncontrolled await, an error of `setup` */
  run(unit: Unit): Promise<Ran>
  know(known: Known): void
  /**
   * True if the tasks do again what they did in the very first run once their clock has advanced. It advances between all
   * further runs then.
   */
  expireCaches?(): Promise<boolean>
  /** The very first run as a finding, if it was run here: `difference` from all later ones. */
  describeFirstRun?(difference: string): JudgedFinding | undefined
}

/** Who takes which step. `names` are those of the tasks. */
export function chooseOf(unit: Unit, names: readonly string[]): Choose {
  switch (unit.kind) {
    case 'serial':
      return serially(unit.order)
    case 'prefix':
      return follow(
        unit.choices,
        (task) => `task ${names[task]} was ready there before and is not now: the code is not deterministic`,
      )
    case 'guess': {
      const { choices } = unit
      return (ready, last, at) => {
        const choice = choices[at]
        return choice !== undefined && ready.includes(choice) ? choice : goOn(ready, last)
      }
    }
    case 'replay':
      return follow(unit.choices, (task) => `task ${names[task]} should go on and cannot`)
    case 'walk':
      return randomWalk(seeded(unit.seed))
    case 'priorities':
      return byPriority({ ...unit, tasks: names.length, random: seeded(unit.seed) })
  }
}
