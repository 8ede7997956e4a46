import { type Check, show } from '../core/arguments.ts'
/** What an exploration tells. */
import type { RaceAnomaly } from './anomaly.ts'
import type { Difference } from './difference.ts'
import type { RunOutcome } from './outcome.ts'
import type { PriorityBound } from './priorities.ts'
import type { RaceOptions } from './race.ts'
import { type RemedyResult, recommended } from './remedy/remedy.ts'
import type { WaitEdge } from './scheduler.ts'
import type { Step } from './task.ts'
import type { Refused, TaskActivity } from './unit.ts'

/** A finding as the runner of the schedule judges it. */
export interface JudgedFinding {
  readonly anomaly: RaceAnomaly
  /** One sentence: what differs from every serial order. */
  readonly explanation: string
  /** True if the user's `invariant` was false or failed. */
  readonly violated: boolean
  /** Replays it: `--replay`. */
  readonly schedule: string
  readonly preemptions: number
  readonly steps: readonly Step[]
  readonly responsible: readonly number[]
  readonly remedy: string
  /** What came of trying remedies on the tasks as they are; empty where none was tried. */
  readonly remedies: readonly RemedyResult[]
  readonly deadlock: readonly WaitEdge[] | undefined
  readonly outcome: RunOutcome
  readonly serial: readonly { readonly order: readonly string[]; readonly outcome: RunOutcome }[]
}

export interface RaceFinding extends JudgedFinding {
  /** The difference from the serial order that comes nearest. */
  readonly difference: Difference | undefined
  /** The number of the step after which another task may come in: as a rule the read on which the decision rests. */
  readonly decision: number | undefined
  /** The number of the run that found it, serial orders included. */
  readonly run: number
}

export interface RaceReport {
  readonly name: string
  readonly tasks: readonly string[]
  /** True if no race was found and the search had something to test: no task fails always, and `untested` is empty. */
  readonly ok: boolean
  /** The worst finding. */
  readonly finding: RaceFinding | undefined
  /** One finding for each other kind of difference, the worst first. */
  readonly others: readonly RaceFinding[]
  /** Tasks that fail in every serial order: what they would do after that was not explored. */
  readonly failing: readonly { readonly task: string; readonly error: string }[]
  /** Sentences that say what the search could not test. */
  readonly untested: readonly string[]
  /** Tasks that were refused in some schedule, although no serial order refuses them. Their data is consistent. */
  readonly refused: readonly Refused[]
  /** What each task did in a serial order. */
  readonly activity: readonly TaskActivity[]
  readonly coverage: {
    readonly schedules: number
    readonly outcomes: number
    /** The most interleavings that the steps of one run have: blocking leaves fewer, a task that takes other steps when it is refused has more. */
    readonly estimatedSpace: number
    /** True when one schedule was replayed, and no other run beside the serial orders. */
    readonly replayed: boolean
    /** True when every schedule was run. */
    readonly exhaustive: boolean
    /**
     * True when every schedule was run, or one that differs from it only by the order of neighbouring steps that are
     * independent in the database. What tasks share in memory may tell them apart.
     */
    readonly upToEquivalence: boolean
    /** Every schedule with at most so many preemptions was run. */
    readonly preemptionBound: number
    /** What the schedules of random priorities show of races with few ordering constraints, among runs of `prioritySteps`. */
    readonly priorities: readonly PriorityBound[]
    /** The choices of the longest serial run: `priorities` speaks of races within so many. */
    readonly prioritySteps: number
    /** Runs that ended as no serial order does, but not when they were repeated. */
    readonly unrepeated: number
    readonly seconds: number
    readonly blockedP50Ms: number | undefined
  }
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
  return { ...report, finding: { ...finding, remedies, remedy: recommended(finding, remedies) } }
}

export function isReport(report: unknown): Check {
  const { name, tasks } = (report ?? {}) as Partial<RaceReport>
  return (
    (typeof name === 'string' && Array.isArray(tasks)) ||
    `report must be what explore gave, got ${show(report)}`
  )
}
