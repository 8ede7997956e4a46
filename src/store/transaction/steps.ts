/**
 * Lets one implementation run in both synchronous and asynchronous transactions.
 *
 * A synchronous SQLite transaction cannot wait for an async function. Write a generator instead, and replace
 * `await x` with `yield* wait(x)`. The generator pauses only if `x` is a promise.
 */

import { unwrap } from '../engine/statement-promise.ts'
import type { Sql } from '../sql/sql.ts'
import type { Row, Transaction } from '../store.ts'
import { JoinedScope } from './joined-scope.ts'

export type Steps<T> = Generator<PromiseLike<unknown>, T, unknown>

/** Runs the generator. Returns its result directly, or a promise if any step has to wait. */
export function runSteps<T>(steps: Steps<T>): T | Promise<T> {
  const next = (step: IteratorResult<PromiseLike<unknown>, T>): T | Promise<T> =>
    step.done
      ? step.value
      : (step.value instanceof Promise ? step.value : Promise.resolve(step.value)).then(
          (value) => next(steps.next(value)),
          (error) => next(steps.throw(error)),
        )
  return next(steps.next())
}

export function* wait<T>(given: T | PromiseLike<T>): Steps<T> {
  const value = unwrap(given)
  const isPromise = typeof (value as PromiseLike<T> | undefined)?.then === 'function'
  return (isPromise ? yield value as PromiseLike<T> : value) as T
}

export function* query<R extends object = Row>(tx: Pick<Transaction, 'query'>, statement: Sql): Steps<R[]> {
  const result = tx instanceof JoinedScope ? tx.tryRunSync(statement) : undefined
  return (result?.rows ?? (yield tx.query(statement))) as R[]
}

export function* execute(tx: Transaction, statement: Sql): Steps<number> {
  const result = tx instanceof JoinedScope ? tx.tryRunSync(statement) : undefined
  return (result?.changes ?? (yield tx.execute(statement))) as number
}
