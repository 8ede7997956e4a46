import { HoldfastError } from '../../core/errors/errors.ts'
import type { BorrowedClient } from '../engine/borrowed-client.ts'
import { controlOf } from '../sql/control.ts'
import { inTransaction, type SqliteDatabaseLike } from './sqlite-client.ts'

/**
 * Lends an SQLite connection to a library. It wraps the connection, and throws if used after the transaction.
 */
export function borrowSqliteClient(
  db: SqliteDatabaseLike,
  borrowed: BorrowedClient,
  onFailure: (error: unknown) => void,
): object {
  function checked<T>(use: () => T): T {
    borrowed.owner.assertOpen()
    if (!inTransaction(db)) throw new HoldfastError('TRANSACTION_ABORTED', undefined)
    try {
      return use()
    } catch (error) {
      onFailure(error)
      // If the error made SQLite roll back, reject later statements so that they do not autocommit.
      if (!inTransaction(db)) borrowed.owner.doom(error)
      throw error
    }
  }

  function guard(target: object, replaced: Record<PropertyKey, unknown> = {}): object {
    const proxy: object = new Proxy(target, {
      get(_, name) {
        if (Object.hasOwn(replaced, name)) return replaced[name]
        const value: unknown = Reflect.get(target, name)
        if (typeof value !== 'function' || name === 'constructor') return value
        return (...given: unknown[]) => {
          const result = checked(() => value.apply(target, given))
          return result === target ? proxy : result
        }
      },
    })
    return proxy
  }

  function exec(text: string) {
    checked(() => db.exec(borrowed.replace(text) ?? text))
    return { changes: 0, lastInsertRowid: 0 }
  }

  function prepare(text: string): object {
    if (controlOf(text, 'sqlite') === undefined) return guard(checked(() => db.prepare(text)))
    return { reader: false, run: () => exec(text) }
  }

  function transaction(work: (...given: unknown[]) => unknown) {
    function run(this: unknown, ...given: unknown[]): unknown {
      exec('savepoint holdfast_function')
      try {
        const result = work.apply(this, given)
        if (!(result instanceof Promise)) return result
        throw new HoldfastError('UNSUPPORTED', {
          reason: 'the callback of an SQLite transaction must be synchronous',
        })
      } catch (error) {
        exec('rollback to holdfast_function')
        throw error
      } finally {
        exec('release holdfast_function')
      }
    }
    return Object.assign(run, { deferred: run, immediate: run, exclusive: run })
  }

  return guard(db, { exec, prepare, transaction, close() {}, inTransaction: true })
}
