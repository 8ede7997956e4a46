/**
 * A library does not know that PREPARE TRANSACTION has ended its transaction, and continues to send statements that a
 * callback did not await. One that follows the PREPARE would commit by itself. One that fails just before it would
 * silently turn it into a ROLLBACK. So once the work of a branch has ended, its connection takes only marked statements.
 */
import { controlOf } from '../sql/control.ts'

const MARK = ' /* holdfast: end of branch */'

export function markAsBranchEnd(text: string): string {
  return text + MARK
}

/** True for marked statements. Once Holdfast has released the branch, also true for the library's ROLLBACK. */
export function isBranchEnd(text: unknown, { isReleased } = { isReleased: false }): boolean {
  if (typeof text !== 'string') return false
  return text.includes(MARK) || (isReleased && controlOf(text, 'postgres')?.kind === 'rollback')
}
