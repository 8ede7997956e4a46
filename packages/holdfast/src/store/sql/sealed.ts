/** The SQLSTATE with which a sealed store refuses a write. See migrations/seal.ts. */
export const SEALED = '57H01'
