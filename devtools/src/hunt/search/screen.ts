/**
 * Quickly screens two calls for races. Runs each split once, and keeps those whose outcome matches neither serial order
 * as *suspects*.
 *
 * A *split* is a schedule in which one call is interrupted once, while the other call (the *rival*) runs from start to
 * finish. It tests one or more *conflicts*: statements of the two calls that may race.
 *
 * Only the suspects go to the explorer, the search engine of `race`, which filters out random differences and confirms
 * a race. So a false positive here costs extra runs, but is never reported.
 */
import { isDeepStrictEqual } from 'node:util'
import { isMarked } from '../../race/oracle/generated-value-names.ts'
import { statusClassOf } from '../../race/oracle/harm.ts'
import { learnNoise } from '../../race/oracle/learn-noise.ts'
import { Noise, type Snapshot } from '../../race/oracle/noise.ts'
import { realNow } from '../../race/scheduler/real-time.ts'
import type { StepStatement } from '../../race/scheduler/task.ts'
import { writesRows } from '../../sql/analyze.ts'
import type { DatabaseState } from '../database-state.ts'
import { type Split, splitsOf } from '../plan/splits.ts'
import { usesOf } from '../plan/uses.ts'
import { grouped, shapesOf } from '../record/calls.ts'
import type { PairRun, RunPair } from './runs.ts'
import type { Search } from './search.ts'

/** Lists which call runs at each step: 0 for A, and 1 for B. The last call in the list then runs to completion. */
export type Schedule = readonly number[]

export interface Screened {
  /**
   * The ids of the possible races between the two calls. If the search ran out of time, the untested ones are omitted.
   */
  readonly conflicts: readonly string[]
  /** False if the time ran out before all interleavings were tried. */
  readonly isComplete: boolean
  /** The schedules whose rows or statuses need a closer look. */
  readonly suspects: readonly Schedule[]
  /** The interleavings with correct rows and statuses, but with a response body that no serial run produces. */
  readonly notes: readonly Schedule[]
}

/** The statements of A and of B. */
type Sent = readonly [readonly StepStatement[], readonly StepStatement[]]
type Task = 0 | 1

/** Matches an id, a token or a hash, but not a number or a date. */
const GENERATED = /^(?!\d{4}-\d\d-\d\d)(?![\d.-]+$)\S{12,}$/
/**
 * Interrupting a call can send it into a fallback or a retry, which is then interrupted too (see `doubleSplitsOf`).
 * This limits the number of such extra runs for each original interruption.
 */
const DOUBLE_SPLITS_MAX = 6

/**
 * Runs each schedule that interrupts one call once. `forward` and `reversed` are the serial runs AB and BA. `reversed`
 * is undefined if A and B are the same request, because both orders are then equivalent.
 *
 * @param pauseAtMs when to stop starting new schedules. The first one always runs, so that `screen` makes progress.
 */
export async function screen(
  run: RunPair,
  [forward, reversed]: readonly [PairRun, PairRun | undefined],
  state: DatabaseState,
  { conflictOf = shapeOfSplit, searched }: Pick<Search, 'conflictOf' | 'searched'>,
  pauseAtMs: number,
): Promise<Screened> {
  const mirrored: Sent = [forward.sent[1], forward.sent[0]]
  const orders = [forward.sent, reversed?.sent ?? mirrored] as const
  const ends = [forward.snapshot, reversed?.snapshot ?? mirror(forward.snapshot)]
  const known = JSON.stringify([state.tables, ends])
  const suspects = [] as Schedule[]
  const notes = [] as Schedule[]
  const conflicts = new Set<string>()
  const judge = async (schedule: Schedule): Promise<PairRun | undefined> => {
    const ran = await run({ kind: 'guess', choices: schedule })
    const endsLike = (view: (one: Snapshot) => Snapshot) =>
      ends.some((end) => endsAlike(view(end), view(ran.snapshot), known))
    // If a token has expired since the serial runs, both calls are rejected in every schedule, which proves nothing.
    // Treat such a run as suspicious, so that it gets a closer look.
    const isDeclined = succeeds(forward.snapshot) && !succeeds(ran.snapshot)
    if (ran.isFaulty || isDeclined || !endsLike(withoutBodies)) return void suspects.push(schedule)
    if (!endsLike((one) => one)) notes.push(schedule)
    return ran
  }
  const points = (reversed === undefined ? ([0] as const) : ([0, 1] as const)).flatMap((task) => {
    const fresh = splitsIn(orders, task, state).flatMap((split) => {
      const id = conflictOf(task, split)
      const isNew = !conflicts.has(id) && !searched?.has(id)
      conflicts.add(id)
      return isNew ? { id, task, steps: split.steps } : []
    })
    return [...grouped(fresh, ({ steps }) => String(steps)).values()]
  })
  // Conflicts that interrupt the same call at the same step have the same schedule, so one run tests them all.
  for (let point = points.shift(); point?.[0] !== undefined; point = points.shift()) {
    const { task, steps } = point[0]
    const ran = await judge(scheduleOf(task, [steps]))
    for (const double of ran ? doubleSplitsOf(ran, orders, task, steps, state) : []) await judge(double)
    if (realNow() > pauseAtMs) break
  }
  for (const { id } of points.flat()) conflicts.delete(id)
  return { conflicts: [...conflicts], isComplete: points.length === 0, suspects, notes }
}

/**
 * Returns the schedules in which one call is interrupted once.
 * @param orders the statements that the calls sent when A ran before B, and when B ran before A
 */
export function splitSchedulesOf(
  orders: readonly [Sent, Sent],
  tasks: readonly Task[],
  state: DatabaseState,
): Schedule[] {
  return tasks.flatMap((task) => {
    const distinct = new Map(splitsIn(orders, task, state).map((one) => [shapeOfSplit(task, one), one.steps]))
    return [...new Set(distinct.values())].map((steps) => scheduleOf(task, [steps]))
  })
}

/**
 * Returns the points at which to interrupt `task`. The other call may send different statements depending on whether it
 * runs first or second, so both serial orders are considered.
 */
function splitsIn(orders: readonly [Sent, Sent], task: Task, state: DatabaseState): Split[] {
  const own = orders[task][task]
  const rival = rivalOf(task)
  const theirs = orders.flatMap((sent) => usesOf({ statements: sent[rival], state }))
  return splitsOf(usesOf({ statements: own, state }), theirs).filter(({ steps }) => steps < own.length)
}

/**
 * Returns schedules in which both calls are interrupted. One interruption can make a write fail, so that the call runs
 * code that it never runs serially, such as a fallback or a retry. That code can race too. To test it, the other call
 * runs in two parts: the first makes the write fail, and the second interrupts the fallback.
 */
function doubleSplitsOf(
  { sent }: PairRun,
  orders: readonly Sent[],
  task: Task,
  steps: number,
  state: DatabaseState,
): Schedule[] {
  const pathOf = (statements: readonly StepStatement[]) =>
    String(statements.flatMap((one) => shapesOf({ statements: [one] })))
  const hasFailed = sent[task].some(
    ({ text, error, result }, at) =>
      at >= steps && (error !== undefined || (writesRows(text) && result?.rowCount === 0)),
  )
  if (!hasFailed || orders.some((serial) => pathOf(serial[task]) === pathOf(sent[task]))) return []
  const own = usesOf({ statements: sent[task], state })
  const theirs = usesOf({ statements: sent[rivalOf(task)], state })
  const isBeforeWrite = (uses: typeof own, at: number) => uses.some((use) => use.writes && use.step >= at)
  const pointsOf = (splits: Split[]) => [...new Set(splits.map((split) => split.steps))]
  const laters = pointsOf(splitsOf(own, theirs).filter(({ first }) => first.step >= steps))
  return pointsOf(splitsOf(theirs, own))
    .filter((part) => isBeforeWrite(theirs, part) && theirs.some((use) => use.writes && use.step < part))
    .flatMap((part) =>
      laters.flatMap((later) =>
        isBeforeWrite(own, later) ? [scheduleOf(task, [steps, part, later - steps])] : [],
      ),
    )
    .slice(0, DOUBLE_SPLITS_MAX)
}

/**
 * Returns a schedule in which the calls take turns, beginning with `task`. For example, task 0 with the turns `[2]`
 * gives `[0, 0, 1]`: A sends two statements, and then B runs.
 */
function scheduleOf(task: Task, turns: readonly number[]): Schedule {
  return [...turns, 1].flatMap((length, turn) => Array.from({ length }, () => (task + turn) % 2))
}

function shapeOfSplit(task: Task, { first, next }: Split): string {
  return `${task} ${first.statement} ${next.statement}`
}

function rivalOf(task: Task): Task {
  return task === 0 ? 1 : 0
}

/**
 * True if the two runs differ only in timestamps and in newly generated values, such as random ids.
 * @param known the initial rows and the results of the serial runs, as text. A value that occurs there is not new.
 */
function endsAlike(serial: Snapshot, split: Snapshot, known: string): boolean {
  if (!isDeepStrictEqual(serial.errors, split.errors)) return false
  const { unexplained, differences } = learnNoise(new Noise(), ...withoutEqualTables(serial, split), [
    'A',
    'B',
  ])
  return (
    unexplained === undefined &&
    differences.every(
      ({ kind, one, other }) =>
        kind === 'time' || (one.length === other.length && GENERATED.test(other) && !known.includes(other)),
    )
  )
}

/**
 * Drops the tables that are equal in both runs. Most rows are in tables that neither call writes, and a detailed
 * comparison of them would take longer than the run.
 */
function withoutEqualTables(one: Snapshot, other: Snapshot): [Snapshot, Snapshot] {
  const ours = grouped(one.rows, ({ t }) => t)
  const theirs = grouped(other.rows, ({ t }) => t)
  const equal = [...ours].flatMap(([table, rows]) => {
    const text = JSON.stringify(rows)
    // Generated ids can differ between runs, so the comparison pairs them up by the rows that contain them. It needs
    // all of those rows, so keep a table with such an id even if it is equal in both runs.
    return !isMarked(text) && text === JSON.stringify(theirs.get(table)) ? table : []
  })
  const rest = (run: Snapshot) => ({ ...run, rows: run.rows.filter(({ t }) => !equal.includes(t)) })
  return [rest(one), rest(other)]
}

function succeeds({ returned }: Snapshot): boolean {
  return returned.some(
    (one) => one !== undefined && !['refusal', 'failure'].includes(statusClassOf(one.value)),
  )
}

function withoutBodies(snapshot: Snapshot): Snapshot {
  return { ...snapshot, returned: snapshot.returned.map((one) => one && { value: statusClassOf(one.value) }) }
}

function mirror(snapshot: Snapshot): Snapshot {
  return { ...snapshot, returned: snapshot.returned.toReversed(), errors: snapshot.errors.toReversed() }
}
