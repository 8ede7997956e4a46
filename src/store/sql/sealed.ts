/** The SQLSTATE with which a sealed store rejects a write. See migrations/seal.ts. */
export const SEALED = '57H01'

/** The message of that error if the store was removed permanently. */
export const REMOVED_MESSAGE = 'this store has been removed'

/** The start of the message with which an imported file rejects a write. The Python package matches it too. */
export const MOVED_MESSAGE = 'this SQLite file is sealed for a move to PostgreSQL'

/** True if a seal has rejected the statement, which therefore has not committed. `error` is the translated error. */
export function isSealedError(error: unknown): boolean {
  const { cause, details } = Object(error)
  return cause?.code === SEALED || String(details?.reason).startsWith(MOVED_MESSAGE)
}
