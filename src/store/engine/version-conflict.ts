import { isHoldfastError } from '../../core/errors/errors.ts'
import { isError } from '../../core/errors/thrown.ts'
import type { Engine } from './engine.ts'

/**
 * True for VERSION_CONFLICT, and for the equivalent optimistic locking error of any ORM that these engines
 * use. A callback that reads the row again may succeed. Follows the chain of `cause` like `isRetriable`.
 */
export function isVersionConflict(error: unknown, engines: readonly Engine[]): boolean {
  for (let e = error, depth = 0; isError(e) && depth < 8; e = e.cause, depth++) {
    if (isHoldfastError(e)) return e.code === 'VERSION_CONFLICT'
    for (const engine of engines) if (engine.library?.isVersionConflict?.(e)) return true
  }
  return false
}
