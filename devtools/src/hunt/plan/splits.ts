/**
 * Finds the points at which interrupting a call with another call (the *rival*) could expose a race. Pure.
 *
 * A *use* is one statement's access to one table. Two uses conflict if their order can matter.
 *
 * Two calls can only be non-serializable if their conflicts form a cycle, which requires one call to have two
 * statements that both conflict with the rival. A single schedule exposes that cycle: the call pauses before its second
 * statement, the rival runs completely, and then the call finishes. This is a *split*. See devtools/docs/design/hunt.md.
 *
 * @see Ketsman, Koch, Neven, Vansummeren 2020, Deciding Robustness for Lower SQL Isolation Levels
 */
import { conflicts, type Use } from './uses.ts'

export interface Split {
  /**
   * The conflicting access before the interruption: either a read that the other call makes stale, or a write that the
   * other call sees too early.
   */
  readonly first: Use
  /** The interrupted call's second access that conflicts with the other call. */
  readonly next: Use
  /** The other call's access that conflicts with `first`. */
  readonly rival: Use
  /** A later write that stores a value which `first` has read, and so would undo the other call's write. */
  readonly overwrite?: Use | undefined
  /** How many statements the call sends before it is interrupted. */
  readonly steps: number
}

export function splitsOf(own: readonly Use[], theirs: readonly Use[]): Split[] {
  const rivalsOf = new Map(
    own.map((use) => [use, theirs.filter((one) => conflicts(use, one) && !isBlindTo(use, one, own))]),
  )
  const isContested = (use: Use): boolean => rivalsOf.get(use)?.length !== 0
  return [...rivalsOf].flatMap(([first, rivals]) =>
    rivals.flatMap((rival) => {
      // The other call can also make a later statement violate a constraint, by deleting a parent row or by inserting
      // the same unique value. Constraints are not visible in the SQL, so assume that they exist.
      const mayViolate = (use: Use): boolean =>
        rival.kind === 'delete' || (use.inserts && rival.inserts && use.table === rival.table)
      const later = own.filter((use) => use.step > first.step && (isContested(use) || mayViolate(use)))
      // If `first` locks its row, the other call cannot change that row until the transaction ends. A race is still
      // possible once the lock is released, so also interrupt the call after its commit.
      const afterCommit = first.locks ? later.find(({ unit }) => unit !== first.unit) : undefined
      const overwrite = later.find((use) => overwrites(first, use, rival))
      const nexts = new Set([first.locks && !rival.locks ? undefined : later[0], afterCommit])
      const splits = [...nexts].flatMap((next) =>
        next ? { first, next, rival, overwrite, steps: next.step } : [],
      )
      // Suppose that a transaction inserts a booking, and then counts the bookings to check a limit. Two such
      // transactions can both pass, because neither sees the other's uncommitted row. So also interrupt the call
      // between the check and the commit.
      const unseen = own.findLast(
        (use) => use.writes && use.unit === first.unit && use.step <= first.step && isContested(use),
      )
      return first.writes || unseen === undefined || later[0]?.unit === first.unit
        ? splits
        : [...splits, { first, next: unseen, rival, steps: first.step + 1 }]
    }),
  )
}

/**
 * True if `write` may undo a change by `rival`. For example, an ORM loads a user (`read`), another call changes the
 * email address (`rival`), and `user.save()` writes the old address back (`write`).
 */
export function overwrites(read: Use, write: Use, rival: Use): boolean {
  if (read.writes || read.table !== write.table || rival.table !== write.table) return false
  const isRead = (column: string) => read.columns.includes(column) || read.columns.includes('*')
  return write.carried.some((column) => isRead(column) && rival.changed.includes(column))
}

/**
 * True if the other call's insert (`rival`) cannot change the result of `use`. There are two such cases:
 * - `use` reads back a row that its own call has just inserted.
 * - `use` joins an existing parent row, such as the customer of an order.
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
