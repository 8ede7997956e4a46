import { HoldfastError } from '../../core/errors/errors.ts'
import type { OwnScope } from './own-scope.ts'

/** Runs all `afterCommit` hooks in order, even if some fail. @throws AFTER_COMMIT_FAILED with their errors */
export async function runHooks(scope: OwnScope, result: unknown): Promise<void> {
  const errors: unknown[] = []
  for (const hook of scope.hooks) {
    try {
      await hook()
    } catch (error) {
      errors.push(error)
    }
  }
  if (errors.length > 0)
    throw new HoldfastError('AFTER_COMMIT_FAILED', { result, errors }, { cause: errors[0] })
}
