import type { HoldfastError } from '../core/errors/errors.ts'
import { type AnyHoldfast, internalsOf } from './internals.ts'

/**
 * Returns the outcome of a transaction that threw COMMIT_UNKNOWN. The result is final: if it is
 * `not-applied`, the transaction cannot commit later. If you can repeat the operation with a key, `hf.once`
 * is simpler.
 *
 * @throws CONFIG_INVALID if the transaction did not use `commitMarker: true`
 * @example
 * ```ts
 * await hf.transaction(transfer, { commitMarker: true }).catch(async (error) => {
 *   if (!isHoldfastError(error, 'COMMIT_UNKNOWN') || (await resolveCommit(hf, error)) !== 'applied') throw error
 * })
 * ```
 */
export async function resolveCommit(
  hf: AnyHoldfast,
  error: HoldfastError<'COMMIT_UNKNOWN'>,
): Promise<'applied' | 'not-applied'> {
  return internalsOf('resolveCommit', hf).store.resolve(error)
}
