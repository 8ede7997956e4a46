/** Lets a lock fence a *manual* transaction, which the application begins and commits without a callback. */
import { isOpening } from '../../api/adapter/begin-settings.ts'
import { isStream, textOf } from '../../store/engine/driver-statement.ts'
import { sessionClients } from '../../store/engine/session-clients.ts'
import type { Method } from '../../store/orm/members.ts'
import { controlOf } from '../../store/sql/control.ts'
import type { DialectName } from '../../store/sql/dialect.ts'
import { guardOfManualTransaction } from '../../store/transaction/library-transaction.ts'
import { sharedConnections } from './drivers.ts'
import { saysReadOnly } from './own-transactions.ts'
import { isNew, wrap, wrapOnce } from './wrap-once.ts'

type ManualGuard = ReturnType<typeof guardOfManualTransaction>

const BEGIN = /^\s*(?:begin|start)\b/i

/**
 * `target[method]` begins a transaction, and resolves to its `tx`, or to nothing if its receiver is the `tx`.
 * `isExempt` returns true if this call needs no fence, for example because it only creates a savepoint.
 */
export function watchManualTransactions(
  target: object,
  method: string,
  isExempt: (self: object, given: readonly unknown[]) => boolean,
): void {
  wrapOnce('manual transactions', target, method, (call, self, given) => {
    const hasCallback = given.some((one) => typeof one === 'function')
    const guard = hasCallback || isOpening() ? undefined : guardOfManualTransaction()
    if (guard === undefined || given.some(saysReadOnly) || isExempt(self, given)) return call(self, given)
    return (call(self, given) as Promise<object | undefined>).then(async (tx) => {
      await guard(tx ?? self)
      return tx
    })
  })
}

/** Knex resolves `trx.commit()` even if COMMIT has failed, so the check must fail before it. */
export function checkBeforeKnexCommits(trx: object, check: () => Promise<void>): void {
  wrap(trx, 'commit', (call, self, given) => {
    const committed = check().then(
      () => call(self, given),
      async (error: unknown) => {
        const rolledBack = (trx as { rollback(error: unknown): Promise<unknown> }).rollback(error)
        wrap(trx, 'rollback', () => rolledBack) // a second one would hide the error
        await rolledBack
        throw error
      },
    )
    committed.catch(() => {}) // the promise of the transaction has the error too
    return committed
  })
}

/** Returns the caller's guard if `statement` begins a transaction that may write, and leaves it open. */
function guardOfBegin(statement: unknown, dialect: DialectName): ManualGuard {
  const text = textOf(statement)
  if (typeof text !== 'string' || !BEGIN.test(text) || isStream(statement) || isOpening()) return undefined
  const control = controlOf(text, dialect)
  return control?.kind === 'begin' && !control.endsLater && !saysReadOnly(text)
    ? guardOfManualTransaction()
    : undefined
}

export function watchPgBegins(pool: {
  on(event: 'acquire', listener: (client: object) => void): unknown
}): void {
  if (!isNew('manual transactions', pool)) return
  pool.on('acquire', (client) => {
    sessionClients.delete(client)
    wrapOnce('manual transactions', client, 'query', queryPg)
  })
}

/** Delays the reply to BEGIN instead of BEGIN itself, which the statements that are not awaited would overtake. */
function queryPg(
  call: (self: object, given: unknown[]) => unknown,
  client: object,
  given: unknown[],
): unknown {
  const guard = sessionClients.has(client) ? undefined : guardOfBegin(given[0], 'postgres')
  if (guard === undefined) return call(client, given)
  const callback = given.at(-1)
  const delayed = (...answer: unknown[]) => guarded.then(() => (callback as Method)(...answer))
  const sent = call(client, typeof callback === 'function' ? given.with(-1, delayed) : given)
  const guarded = guard(client)
  return sent && Promise.all([sent, guarded]).then(([result]) => result)
}

/** A synchronous COMMIT cannot be delayed. SQLite has one writer, though, so the fence can decide at BEGIN. */
export function watchSqliteBegins(db: { exec(text: string): unknown }): void {
  wrapOnce('manual transactions', db, 'exec', (call, self, given) => {
    const result = call(self, given)
    try {
      if (!sharedConnections.has(db)) guardOfBegin(given[0], 'sqlite')?.(db)
    } catch (error) {
      db.exec('rollback')
      throw error
    }
    return result
  })
}
