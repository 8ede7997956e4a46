/**
 * A library does not know that PREPARE TRANSACTION has ended its transaction, and continues to send
 * statements that a callback did not await. A statement that runs after the PREPARE would autocommit. A
 * statement that fails just before it would silently turn the PREPARE into a ROLLBACK. So once the callback
 * of a two-phase commit has ended, its connection accepts only the statements that Holdfast has marked with
 * `markAsBranchEnd`.
 */
import { controlOf } from '../sql/control.ts'

const MARK = ' /* holdfast: end of branch */'

export function markAsBranchEnd(text: string): string {
  return text + MARK
}

/**
 * True for a statement from `markAsBranchEnd`. Once Holdfast has released the two-phase branch, also true for
 * the library's ROLLBACK.
 */
export function isBranchEnd(text: unknown, { isReleased } = { isReleased: false }): boolean {
  if (typeof text !== 'string') return false
  return text.includes(MARK) || (isReleased && controlOf(text, 'postgres')?.kind === 'rollback')
}
