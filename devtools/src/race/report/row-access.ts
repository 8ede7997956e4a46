import { accessesOf, isWrite, mayTouchSameRow, type TableAccess } from '../../sql/accesses.ts'
import { hasKind, isOpenAfter } from '../../sql/analyze.ts'
import type { SqlCatalog } from '../../sql/catalog.ts'
import { keyText } from '../../sql/conditions.ts'
import { conditionText } from '../../sql/format.ts'
import type { Step } from '../scheduler/task.ts'
import { valueText } from './value-text.ts'

/** The use of one table by one step of a schedule. */
export interface RowAccess extends TableAccess {
  readonly step: Step
  readonly task: string
  /**
   * A sort key for when the access took effect. It is normally about the step's number. An access that waited for a
   * lock until step 7 gets about 7.5, which places it between steps 7 and 8.
   */
  readonly at: number
  /** The time from which other tasks can see a write. */
  readonly visibleAt: number
}

/**
 * Lists the tables that each step reads or writes, and when. If a step waited for a lock, its writes and locking reads
 * are dated after the wait. Its plain reads are dated before the wait, because they use the snapshot from the start of
 * the statement.
 */
export function rowAccessesOf(steps: readonly Step[], catalog: SqlCatalog): RowAccess[] {
  const commits = commitStepsOf(steps)
  return steps.flatMap((step) =>
    step.kind !== 'statement'
      ? []
      : accessesOf(step, catalog).map((access) => {
          const hasWaited = step.wokenAfter !== undefined && (isWrite(access) || access.locks)
          const at = (hasWaited ? (step.wokenAfter as number) + 0.5 : step.number) + access.order / 10_000
          return { ...access, step, task: step.task, at, visibleAt: Math.max(at, commits.get(step) ?? 0) }
        }),
  )
}

/** For each step inside a transaction, returns the number of the step that ended the transaction. */
function commitStepsOf(steps: readonly Step[]): Map<Step, number> {
  const ends = new Map<Step, number>()
  const open = new Map<string, Step[]>()
  for (const step of steps.filter(({ kind }) => kind === 'statement')) {
    const key = `${step.task}\n${step.connection}`
    const members = [...(open.get(key) ?? []), step]
    if (isOpenAfter(step, open.has(key) || step.autocommit === true)) open.set(key, members)
    else {
      open.delete(key)
      if (hasKind(step, 'commit', 'rollback')) for (const member of members) ends.set(member, step.number)
    }
  }
  return ends
}

/** Returns the condition with its values, such as `id = 7`. */
export function whereOf({ condition, step }: RowAccess): string {
  return conditionText(condition, step.values.map(valueText))
}

/**
 * True if both accesses probably touch the same rows. This is stricter than `mayTouchSameRow`: filters with no column
 * in common, such as `id = 7` and `name = 'ann'`, do not count as a match.
 */
export function touchSameRows(a: RowAccess, b: RowAccess): boolean {
  if (!mayTouchSameRow(a, b)) return false
  return a.keys.size === 0 || b.keys.size === 0 || [...a.keys.keys()].some((column) => b.keys.has(column))
}

/** True if `access` has conditions such as `id = 7`, and `row` satisfies all of them. */
export function isIdentifiedBy(
  { keys }: Pick<TableAccess, 'keys'>,
  row: Readonly<Record<string, unknown>>,
): boolean {
  return keys.size > 0 && [...keys].every(([column, value]) => keyText(row[column]) === value)
}

/** Detects manual numbering, such as reading `max(n)` and inserting that value plus 1. Returns the column. */
export function numberedColumn(read: RowAccess, insert: RowAccess): string | undefined {
  if (!read.counts) return undefined
  const [row = {}] = (read.step.result?.rows ?? []) as Record<string, unknown>[]
  const next = Object.values(row).flatMap((value) => [Number(value ?? 0), Number(value ?? 0) + 1])
  return [...insert.keys].find(
    ([column, value]) => !read.keys.has(column) && Number(value) > 0 && next.includes(Number(value)),
  )?.[0]
}
