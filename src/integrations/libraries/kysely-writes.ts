/**
 * Finds the writes that a callback makes past its `tx` on Kysely. `withSchema` and similar calls copy the executor, even
 * before `holdfast(db)`, so the guards are on its class. All executors of one Kysely share their `adapter`.
 */
import { sharedByCopies } from '../../store/engine/shared-by-copies.ts'
import type { OwnScope } from '../../store/transaction/own-scope.ts'
import { COPYING, type KyselyHandle } from './kysely-transaction.ts'
import { watchManualTransactions } from './manual-transactions.ts'
import { addRoot, callbackOn, guardMethods, refusalOf, rootsOf } from './outside-writes.ts'
import { watchOwnTransactions } from './own-transactions.ts'
import { wrapOnce } from './wrap-once.ts'

const OPENED_BY = Symbol.for('holdfast.kysely.openedBy')

interface Executor {
  readonly adapter: object
  /** Set if the executor has its own connection. It is null if that was taken outside any callback. */
  [OPENED_BY]?: OwnScope | null
}

export function guardKyselyWrites(root: object, db: KyselyHandle): void {
  const executor = db.getExecutor()
  if (addRoot(executor.adapter, root) === undefined) return
  const executors = Object.getPrototypeOf(executor)
  guardMethods(executors, ['executeQuery'], bypassedBy, isOnRoot)
  wrapOnce('outside writes', executors, 'stream', (call, self, given) => {
    const refusal = refusalOf(bypassedBy(self), given[0])
    if (refusal !== undefined) throw refusal
    return call(self, given)
  })
  wrapOnce('outside writes', executors, 'withConnectionProvider', (call, self, given) =>
    Object.assign(call(self, given) as Executor, { [OPENED_BY]: bypassedBy(self) ?? null }),
  )
  for (const method of COPYING)
    wrapOnce('outside writes', executors, method, (call, self, given) =>
      Object.assign(call(self, given) as Executor, { [OPENED_BY]: (self as Executor)[OPENED_BY] }),
    )
}

function isOnRoot(executor: object): boolean {
  return (executor as Executor)[OPENED_BY] === undefined && rootsOf.has((executor as Executor).adapter)
}

function bypassedBy(executor: object): OwnScope | undefined {
  const { adapter, [OPENED_BY]: scope } = executor as Executor
  return scope === undefined ? callbackOn(rootsOf.get(adapter)) : (scope ?? undefined)
}

const readOnly = sharedByCopies('kysely.readOnly', () => new WeakSet<object>())

/** Tracks the application's own transactions. */
export function watchKyselyTransactions(db: { transaction(): object; startTransaction(): object }): void {
  const isReadOnly = (builder: object) => readOnly.has(builder)
  watchOwnTransactions(watchAccessMode(db.transaction()), 'execute', { isReadOnly })
  watchManualTransactions(watchAccessMode(db.startTransaction()), 'execute', isReadOnly)
}

/** A builder hides its options. Returns the prototype of `example`. */
function watchAccessMode(example: object): object {
  const builders = Object.getPrototypeOf(example)
  for (const method of ['setAccessMode', 'setIsolationLevel'])
    wrapOnce('own transactions', builders, method, (call, self, given) => {
      const copy = call(self, given) as object
      if (method === 'setAccessMode' ? given[0] === 'read only' : readOnly.has(self)) readOnly.add(copy)
      return copy
    })
  return builders
}
