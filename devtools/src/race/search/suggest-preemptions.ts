/**
 * Suggests the preemptions to try first. Most races need just one: a task reads a row, and another task
 * changes the row before the first task acts on the value.
 */

import { changesColumnsOf, isBookkeeping, isWrite, mayTouchSameRow } from '../../sql/accesses.ts'
import type { SqlCatalog } from '../../sql/catalog.ts'
import type { StepStatement } from '../scheduler/task.ts'
import { type StepAccess, stepAccessesOf } from './step-accesses.ts'

/** A schedule prefix: several steps of one task, followed by one step of another task. */
interface SuggestedPreemption {
  readonly choices: readonly number[]
  readonly score: number
}

/** The maximum number of suggestions. More would delay the systematic search too much. */
const SUGGESTIONS_MAX = 12

/**
 * Returns suggested preemptions, most promising first. They affect only the order of the search and do not
 * exclude any schedule.
 *
 * @param runs for each serial order, its statements and its first task
 * @see Warszawski, Bailis 2017, ACIDRain: Concurrency-Related Attacks on Database-Backed Web Applications
 */
export function suggestPreemptions(
  names: readonly string[],
  runs: readonly { readonly first: number; readonly steps: readonly StepStatement[] }[],
  catalog: SqlCatalog,
): SuggestedPreemption[] {
  const accesses = names.map((name, task) => {
    const run = runs.find(({ first }) => first === task) ?? runs[0]
    return stepAccessesOf(
      (run?.steps ?? []).filter((step) => step.task === name),
      catalog,
    )
  })
  const found = accesses.flatMap((own, task) =>
    accesses.flatMap((others, next) =>
      task === next
        ? []
        : scoreWindows(own, others).map(({ after, score }) => ({
            choices: [...Array.from({ length: after }, () => task), next],
            score,
          })),
    ),
  )
  return found.sort((a, b) => b.score - a.score).slice(0, SUGGESTIONS_MAX)
}

/**
 * Finds the steps after which it is worth interrupting this task, and scores each by how likely it is to expose a
 * race. Most are reads whose rows the other task could change before this task acts on them.
 */
function scoreWindows(
  own: readonly StepAccess[],
  others: readonly StepAccess[],
): { after: number; score: number }[] {
  const found = new Map<number, number>()
  for (const read of own) {
    if (isWrite(read)) continue
    for (const write of others) {
      if (!isWrite(write) || !conflict(read, write)) continue
      for (const later of exposedAccesses(own, others, read, write)) {
        found.set(read.step + 1, Math.max(found.get(read.step + 1) ?? 0, windowScore(read, write, later)))
      }
    }
  }
  for (const at of deadlocks(own, others)) if (!found.has(at + 1)) found.set(at + 1, DEADLOCK_SCORE)
  return [...found].map(([after, score]) => ({ after, score }))
}

/**
 * Suppose that this task runs `read`, and the other task's `write` then makes the result stale. Returns this task's
 * later accesses that could turn that into a race. An access qualifies if both hold:
 * - It conflicts with some access of the other task.
 * - No lock prevents `write` from running between `read` and that access.
 */
function exposedAccesses(
  own: readonly StepAccess[],
  others: readonly StepAccess[],
  read: StepAccess,
  write: StepAccess,
): StepAccess[] {
  return own.filter(
    (later) =>
      later.at > read.at &&
      others.some((other) => conflict(later, other)) &&
      !isProtectedByLock(own, others, read, write, later),
  )
}

function windowScore(read: StepAccess, write: StepAccess, later: StepAccess): number {
  // The sequence is: this task runs `read`, the other task runs `write`, and this task continues with `later`. The
  // more it resembles a lost update (read one row, then write to the same table), the higher it scores.
  return (
    (read.keys.size > 0 && write.keys.size > 0 ? 2 : 0) +
    (isWrite(later) ? 2 : 0) +
    (later.table === read.table ? 1 : 0)
  )
}

/** The score of a possible deadlock. A possible lost update gets 4 or 5 from `windowScore`, so it is tried first. */
const DEADLOCK_SCORE = 3

/**
 * Finds possible deadlocks: this task locks A and then B, and the other task locks B and then A. Returns the
 * indexes of this task's statements that lock A.
 */
function deadlocks(own: readonly StepAccess[], others: readonly StepAccess[]): number[] {
  const inOneUnit = (a: StepAccess, b: StepAccess): boolean =>
    a.locks && b.locks && a.unit === b.unit && a.at < b.at
  return own.flatMap((first) =>
    own.some(
      (next) =>
        inOneUnit(first, next) &&
        others.some(
          (taken) =>
            mayTouchSameRow(taken, next) &&
            !mayTouchSameRow(taken, first) &&
            others.some((wanted) => inOneUnit(taken, wanted) && mayTouchSameRow(wanted, first)),
        ),
    )
      ? [first.step]
      : [],
  )
}

/** True if a lock prevents the other task's `write` from running between `read` and `later`. */
function isProtectedByLock(
  own: readonly StepAccess[],
  others: readonly StepAccess[],
  read: StepAccess,
  write: StepAccess,
  later: StepAccess,
): boolean {
  return own.some(
    (lock) =>
      lock.locks &&
      lock.unit === later.unit &&
      lock.at <= read.at &&
      others.some((other) => other.locks && other.at <= write.at && mayTouchSameRow(lock, other)),
  )
}

/** True if one access may change data that the other access uses. */
function conflict(a: StepAccess, b: StepAccess): boolean {
  if (!(isWrite(a) || isWrite(b)) || !mayTouchSameRow(a, b)) return false
  return (!isWrite(a) || matters(a, b)) && (!isWrite(b) || matters(b, a))
}

function matters(write: StepAccess, other: StepAccess): boolean {
  if (write.sets === undefined) return true
  const sets = write.sets.filter((column) => !isBookkeeping(column) && !/^expires(_?at)?$/i.test(column))
  if (other.sets !== undefined) return sets.some((column) => other.sets?.includes(column))
  return isWrite(other) || changesColumnsOf({ sets }, other)
}
