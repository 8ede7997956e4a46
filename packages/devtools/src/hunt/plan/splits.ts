/**
 * Finds the points at which a rival can come between two statements of a call. Pure.
 *
 * Two calls are not serializable only if their conflicts form a cycle. So one call has a statement that conflicts with
 * the rival, and a later one that does too. One schedule shows that cycle: the call runs up to the later statement,
 * the whole rival runs, and the call ends. This is a *split*. See docs/design/hunt.md.
 *
 * @see Ketsman, Koch, Neven, Vansummeren 2020, Deciding Robustness for Lower SQL Isolation Levels
 */
import { conflicts, type Use } from './uses.ts'

export interface Split {
  /** The use that the rival can make stale, or can see too early. */
  readonly first: Use
  /** The use that closes the cycle. */
  readonly next: Use
  /** The rival's use that conflicts with `first`. */
  readonly rival: Use
  /** The later write of the call that would undo the rival's, with a value from `first`. */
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
      // The SQL does not show the conflicts through a foreign key or a unique index.
      const mayViolate = (use: Use): boolean =>
        rival.kind === 'delete' || (use.inserts && rival.inserts && use.table === rival.table)
      const later = own.filter((use) => use.step > first.step && (isContested(use) || mayViolate(use)))
      // A plain read sees a write only after its commit, and a locked row is free only then.
      const afterCommit = first.locks ? later.find(({ unit }) => unit !== first.unit) : undefined
      const overwrite = later.find((use) => overwrites(first, use, rival))
      const nexts = new Set([first.locks && !rival.locks ? undefined : later[0], afterCommit])
      const splits = [...nexts].flatMap((next) =>
        next ? { first, next, rival, overwrite, steps: next.step } : [],
      )
      // A call that writes and then checks is interrupted before its commit.
      const unseen = own.findLast(
        (use) => use.writes && use.unit === first.unit && use.step <= first.step && isContested(use),
      )
      return first.writes || unseen === undefined || later[0]?.unit === first.unit
        ? splits
        : [...splits, { first, next: unseen, rival, steps: first.step + 1 }]
    }),
  )
}

/** True if `write` sets a column that the rival changes to a value from `read`, as the `save` of an ORM does. */
export function overwrites(read: Use, write: Use, rival: Use): boolean {
  if (read.writes || read.table !== write.table || rival.table !== write.table) return false
  const isRead = (column: string) => read.columns.includes(column) || read.columns.includes('*')
  return write.carried.some((column) => isRead(column) && rival.changed.includes(column))
}

/** True if the rival's new row cannot be the row that `use` gets through a generated id or a foreign key. */
function isBlindTo(use: Use, rival: Use, own: readonly Use[]): boolean {
  if (!rival.inserts || use.inserts) return false
  const isOwnRow =
    use.keys.has(use.primaryKey) &&
    own.some(
      (one) => one.inserts && one.table === use.table && one.at < use.at && !one.keys.has(use.primaryKey),
    )
  return isOwnRow || use.isJoinedParent
}
