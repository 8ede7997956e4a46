/**
 * Finds the points at which another call, the *rival*, can come between two statements of a call. Pure.
 *
 * A *use* is one access of a statement to a table. Two uses conflict if their order can matter.
 *
 * Two calls are not serializable only if their conflicts form a cycle. So one call has a statement that conflicts with
 * the rival, and a later one that does too. One schedule shows that cycle: the call runs up to the later statement, the
 * whole rival runs, and the call ends. This is a *split*. See docs/design/hunt.md.
 *
 * @see Ketsman, Koch, Neven, Vansummeren 2020, Deciding Robustness for Lower SQL Isolation Levels
 */
import { conflicts, type Use } from './uses.ts'

export interface Split {
  /**
   * The call's use before the interruption: a read that the rival can make stale, or a write that it sees too early.
   */
  readonly first: Use
  /** The call's second use that conflicts with the rival, and so closes the cycle. */
  readonly next: Use
  /** The rival's use that conflicts with `first`. */
  readonly rival: Use
  /** A later write of the call that would undo the rival's write, because it stores a value that `first` has read. */
  readonly overwrite?: Use | undefined
  /** How many statements the call sends before the rival runs. */
  readonly steps: number
}

export function splitsOf(own: readonly Use[], theirs: readonly Use[]): Split[] {
  const rivalsOf = new Map(
    own.map((use) => [use, theirs.filter((one) => conflicts(use, one) && !isBlindTo(use, one, own))]),
  )
  const isContested = (use: Use): boolean => rivalsOf.get(use)?.length !== 0
  return [...rivalsOf].flatMap(([first, rivals]) =>
    rivals.flatMap((rival) => {
      // The rival can also make a later statement fail: by deleting a row that a foreign key needs, or by inserting the
      // same unique value. The SQL does not show these conflicts.
      const mayViolate = (use: Use): boolean =>
        rival.kind === 'delete' || (use.inserts && rival.inserts && use.table === rival.table)
      const later = own.filter((use) => use.step > first.step && (isContested(use) || mayViolate(use)))
      // If `first` locks its row, the rival cannot lock that row or see a write to it before the commit. So the call is
      // also interrupted after that transaction.
      const afterCommit = first.locks ? later.find(({ unit }) => unit !== first.unit) : undefined
      const overwrite = later.find((use) => overwrites(first, use, rival))
      const nexts = new Set([first.locks && !rival.locks ? undefined : later[0], afterCommit])
      const splits = [...nexts].flatMap((next) =>
        next ? { first, next, rival, overwrite, steps: next.step } : [],
      )
      // If a call writes and then checks a condition in the same transaction, two such calls can miss each other's
      // uncommitted write. So the call is also interrupted after the check, before its commit.
      const unseen = own.findLast(
        (use) => use.writes && use.unit === first.unit && use.step <= first.step && isContested(use),
      )
      return first.writes || unseen === undefined || later[0]?.unit === first.unit
        ? splits
        : [...splits, { first, next: unseen, rival, steps: first.step + 1 }]
    }),
  )
}

/** True if `write` stores a value from `read` in a column that the rival changes, as the `save` of an ORM does. */
export function overwrites(read: Use, write: Use, rival: Use): boolean {
  if (read.writes || read.table !== write.table || rival.table !== write.table) return false
  const isRead = (column: string) => read.columns.includes(column) || read.columns.includes('*')
  return write.carried.some((column) => isRead(column) && rival.changed.includes(column))
}

/**
 * True if the rival inserts a row that `use` cannot find. That is so if `use` addresses a row that its own call has
 * just inserted, or reaches an existing parent row through a foreign key.
 */
function isBlindTo(use: Use, rival: Use, own: readonly Use[]): boolean {
  if (!rival.inserts || use.inserts) return false
  const isOwnRow =
    use.keys.has(use.primaryKey) &&
    own.some(
      (one) => one.inserts && one.table === use.table && one.at < use.at && !one.keys.has(use.primaryKey),
    )
  return isOwnRow || use.isJoinedParent
}
