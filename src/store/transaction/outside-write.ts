/**
 * A common cause of a timeout is a callback that writes through the library's root object, such as `db`,
 * instead of `tx`. That write waits for a row lock or for the connection that the callback's own transaction
 * holds. It then commits after that transaction has rolled back, so a retry would apply it twice.
 *
 * `integrations/libraries/outside-writes.ts` finds these writes.
 */
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import type { Deadline } from '../engine/deadline.ts'
import { sharedByCopies } from '../engine/shared-by-copies.ts'

export interface OutsideWrite {
  /** The file and line in the application. */
  readonly at: string
  /** The number of writes from this line that are still waiting for a response. */
  waiting: number
}

const writesOfScope = sharedByCopies('outsideWrites', () => new WeakMap<object, Map<string, OutsideWrite>>())

/**
 * Returns the entry for the writes that the callback of `scope` makes from the source location `at`. Creates
 * it if necessary.
 */
export function outsideWriteOf(scope: object, at: string): OutsideWrite {
  const writes = writesOfScope.get(scope) ?? new Map<string, OutsideWrite>()
  const write = writes.get(at) ?? { at, waiting: 0 }
  writesOfScope.set(scope, writes.set(at, write))
  return write
}

/**
 * If the callback has written outside its `tx`, adds the location of that write to a timeout error. Returns
 * other errors unchanged. Call it before the rollback.
 */
export function withOutsideWrite(error: unknown, scope: object, deadline: Deadline): unknown {
  // STEP_TIMEOUT counts too, because a step's transaction is aborted when its attempt times out.
  if (!isHoldfastError(error, 'TRANSACTION_TIMEOUT') && !isHoldfastError(error, 'STEP_TIMEOUT')) return error
  const writes = [...(writesOfScope.get(scope)?.values() ?? [])]
  const write = writes.find(({ waiting }) => waiting > 0) ?? writes.at(-1)
  if (write === undefined || error !== deadline.reason) return error
  const outsideWrite = { at: write.at, isWaiting: write.waiting > 0 }
  const named = new HoldfastError('TRANSACTION_TIMEOUT', { timeoutMs: error.details.timeoutMs, outsideWrite })
  return outsideWrite.isWaiting ? Object.assign(named, { final: true }) : named
}
