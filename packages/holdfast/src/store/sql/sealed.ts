/** The SQLSTATE with which a sealed store refuses a write. See migrations/seal.ts. */
export const SEALED = '57H01'

/** The message of that error if the store will not return. */
export const REMOVED_MESSAGE = 'this store has been removed'
