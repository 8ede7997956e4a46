import { isHoldfastError } from '../../core/errors/errors.ts'

/**
 * Returns undefined if a table is missing, for example after an incomplete restore. `status` and `doctor` name that
 * table, and still show the others.
 */
export async function unlessDropped<T>(read: () => Promise<T>): Promise<T | undefined> {
  try {
    return await read()
  } catch (error) {
    if (isHoldfastError(error, 'SCHEMA_VERSION_MISMATCH')) return undefined
    throw error
  }
}
