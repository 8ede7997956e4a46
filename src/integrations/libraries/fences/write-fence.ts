/** The fences of a single write, which is a transaction by itself. primitives/fence/automatic-fence.ts has the rule. */
import { HoldfastError } from '../../../core/errors/errors.ts'
import { AutomaticFence } from '../../../primitives/fence/automatic-fence.ts'
import { hasOneWriter, heldLocks } from '../../../primitives/fence/holding.ts'
import type { Statement } from '../../../store/engine/engine.ts'
import { driverErrorOf } from '../../../store/orm/driver-error.ts'
import { storeOfRoots } from '../../../store/orm/engine-of.ts'
import type { DialectName } from '../../../store/sql/dialect.ts'
import { isWrite } from '../../../store/sql/is-write.ts'
import { mayWrite } from '../../../store/sql/may-write.ts'
import { type Steps, wait } from '../../../store/transaction/steps.ts'

const DEFINITION = /^\s*(?:create|alter|drop|refresh)\b/i

/** PostgreSQL has rejected a statement that cannot share its transaction, such as a procedure that commits. */
const NEEDS_OWN_TRANSACTION: readonly unknown[] = ['2D000', '25001']

export function needsFence(text: unknown, dialect: DialectName): boolean {
  return isWrite(text, dialect) || DEFINITION.test(String(text)) || (dialect === 'postgres' && mayWrite(text))
}

export interface FencedWrite<T> {
  /** Runs `checks` and then the write, in one transaction. */
  together(checks: readonly Statement[]): T | Promise<T>
  /** Runs them one after the other, for a write that refuses that. No library can fence what it commits by itself. */
  apart?(checks: readonly Statement[]): Promise<T>
}

/** Sends a write to the database of `roots`, together with the checks of the caller's locks. */
export function* sendFenced<T>(roots: ReadonlySet<object>, write: FencedWrite<T>): Steps<T> {
  const fences = heldLocks().flatMap((holding) => {
    const store = storeOfRoots(roots, holding.store)
    return store === undefined ? [] : new AutomaticFence(holding, store)
  })
  // A database with a single writer may also have a single connection, which the caller has.
  for (const fence of fences) if (!hasOneWriter(fence.store)) yield* wait(fence.prepare())
  const checks = fences.flatMap((fence) => fence.compile([...fence.opening, ...fence.checks]))
  try {
    try {
      return yield* wait(write.together(checks))
    } catch (error) {
      const { code } = Object(driverErrorOf(error))
      if (write.apart === undefined || !NEEDS_OWN_TRANSACTION.includes(code)) throw error
      return yield* wait(write.apart(checks))
    }
  } catch (error) {
    throw fences.reduce((explained, fence) => fence.explain(explained), error)
  }
}

/** A stream reports its end before Holdfast could commit, so it must be in a transaction of the application. */
export function streamRefusal(): Error {
  return new HoldfastError('CONFIG_INVALID', {
    subject: 'a stream that writes under a lock',
    problems: [
      'it cannot be fenced by itself; run it in a transaction, or in outside() if the lock does not protect it',
    ],
  })
}
