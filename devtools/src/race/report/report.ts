import { type Check, show } from 'holdfast/internal'
import type { Difference } from '../oracle/difference.ts'
import type { Harm } from '../oracle/harm.ts'
import type { RunOutcome } from '../oracle/outcome.ts'
import type { RaceOptions } from '../race.ts'
import type { WaitEdge } from '../scheduler/run-record.ts'
import type { Frame, Step } from '../scheduler/task.ts'
import type { Diagnosis } from './anomaly.ts'
import { type RemedyResult, recommended } from './remedy-result.ts'
import type { SourceLocation } from './source-location.ts'

export interface ReportedStep extends Omit<Step, 'callStack'> {
  /** The statement with its parameters, and with any BEGIN or COMMIT that was sent with it. */
  readonly sql: string
  /** `sql` without long column lists. */
  readonly shortSql: string
  /** The tables that the statement reads, directly or through views, functions and triggers. */
  readonly reads: readonly string[]
  readonly writes: readonly string[]
  /** The line of code that sent the statement, or else the nearest line that is known. */
  readonly location: SourceLocation | undefined
  /** @internal Set for `holdfast hunt`. The callers, innermost first. */
  readonly stack?: readonly Frame[]
}

/** A finding as `ScheduleRunner` reports it, before the explorer adds its analysis. */
export interface JudgedFinding extends Diagnosis {
  readonly harm: Harm
  /** The difference from the most similar serial order. */
  readonly difference: Difference | undefined
  /** One sentence on how the outcome differs from every serial order. */
  readonly explanation: string
  /** True if the user's `invariant` returned false or threw. */
  readonly violated: boolean
  /** The encoded schedule. Pass it to `--replay` to reproduce the finding. */
  readonly schedule: string
  readonly preemptions: number
  readonly steps: readonly ReportedStep[]
  /** The recommended fix. */
  readonly remedy: string
  /** The result of each remedy. Empty if remedies were not tried. */
  readonly remedies: readonly RemedyResult[]
  readonly deadlock: readonly WaitEdge[] | undefined
  readonly outcome: RunOutcome
  readonly serial: readonly { readonly order: readonly string[]; readonly outcome: RunOutcome }[]
}

export interface RaceFinding extends JudgedFinding {
  /**
   * The number of the critical step: interrupting the task after this step causes the race. It is usually a
   * read whose result becomes stale.
   */
  readonly decision: number | undefined
  /** How many runs the search needed to reach this finding, including the serial runs. */
  readonly run: number
}

export interface RaceReport {
  readonly name: string
  readonly tasks: readonly string[]
  /** True if no race was found and both `failing` and `untested` are empty. */
  readonly ok: boolean
  /** The worst finding. */
  readonly finding: RaceFinding | undefined
  /** One finding for each other kind of difference, the worst first. */
  readonly others: readonly RaceFinding[]
  /** Tasks that fail in every serial order. Their code after the failure was not explored. */
  readonly failing: readonly { readonly task: string; readonly error: string }[]
  /** Describes each thing that the search could not test. */
  readonly untested: readonly string[]
  /** Tasks that were rejected only under concurrency, for example by a serialization failure. The data is intact. */
  readonly refused: readonly RefusedTask[]
  /** Observations that do not make the search fail. */
  readonly notes: readonly string[]
  /** A summary of each task's work in a serial order. */
  readonly activity: readonly TaskActivity[]
  readonly coverage: {
    readonly schedules: number
    readonly outcomes: number
    /** Estimates how many schedules exist. Locks can lower the real number, and retries can raise it. */
    readonly estimatedSpace: number
    /** True if only the serial orders and one replayed schedule were run. */
    readonly replayed: boolean
    /** True when every schedule was run. */
    readonly exhaustive: boolean
    /**
     * True if the search covered all schedules, apart from reorderings of independent statements. Those
     * reorderings can still matter if the tasks share state in memory.
     */
    readonly upToEquivalence: boolean
    /** Every schedule with at most this many preemptions was run. */
    readonly preemptionBound: number
    /** How likely it is that the random-priority schedules missed a race. See `PriorityBound`. */
    readonly priorities: readonly PriorityBound[]
    /**
     * The number of steps in the longest serial run. The probabilities in `priorities` hold only for races that occur
     * within this many steps.
     */
    readonly prioritySteps: number
    /** The number of runs with a wrong outcome that could not be reproduced. */
    readonly unrepeated: number
    readonly seconds: number
    readonly blockedP50Ms: number | undefined
  }
}

/** A summary of one task's work in a run. It shows whether the intended code was tested. */
export interface TaskActivity {
  readonly task: string
  /** The number of statements and yield points. */
  readonly steps: number
  readonly rowsWritten: number
  /** The returned value as JSON, or undefined if the task failed. */
  readonly returned: string | undefined
  readonly error: string | undefined
  /** Set if the task failed without throwing: it caught an SQL error or returned an HTTP error status. */
  readonly caught: string | undefined
  /** The servers that the task contacted outside the scheduler's control. */
  readonly outside: readonly string[]
  /** The settings and locks that were still active when the task returned a connection to its pool. */
  readonly leftStates: readonly string[]
}

export interface RefusedTask {
  readonly task: string
  readonly error: string
}

/**
 * The probability that the search missed a race of a given depth. A race has depth n if it needs n conditions
 * like "step A runs before step B". A lost update has depth 2.
 */
export interface PriorityBound {
  readonly depth: number
  readonly schedules: number
  /** The highest possible probability of a miss. Covers only races within `coverage.prioritySteps` steps. */
  readonly missedAtMost: number
}

export function wantsRemedies(
  { finding }: RaceReport,
  { remedies, replay }: Pick<RaceOptions, 'remedies' | 'replay'>,
): boolean {
  return finding !== undefined && remedies === true && replay === undefined
}

export function withRemedies(report: RaceReport, remedies: readonly RemedyResult[]): RaceReport {
  const { finding } = report
  if (finding === undefined) return report
  return { ...report, finding: { ...finding, remedies, remedy: recommended(finding.advice, remedies) } }
}

export function isReport(report: unknown): Check {
  const { name, tasks } = (report ?? {}) as Partial<RaceReport>
  return (
    (typeof name === 'string' && Array.isArray(tasks)) ||
    `report must be the result of explore(), got ${show(report)}`
  )
}
