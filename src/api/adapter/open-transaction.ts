/**
 * Libraries run a transaction around a callback, but the store expects to call `commit` or `rollback` itself. This
 * file bridges the two: it passes the library a callback that stays pending until the store has decided. The callback
 * then resolves, so that the library commits, or rejects, so that it rolls back.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { deferred } from '../../core/time/deferred.ts'
import { checkArguments } from '../../core/validation/arguments.ts'
import { addressIn } from '../../store/engine/address-in.ts'
import { type BeginOptions, type Engine, runsCallback } from '../../store/engine/engine.ts'
import { runAsCallbackOf } from '../../store/transaction/enclosing-scope.ts'
import type { BuiltInAdapter, OpenTransaction } from './adapter.ts'
import { type Opening, runAsOpening } from './begin-settings.ts'
import { OverdueConnections } from './overdue-connections.ts'
import type { ServerLink } from './server-link.ts'

export interface Opener<Tx> {
  readonly adapter: BuiltInAdapter<Tx>
  readonly engine: Engine
  readonly server: ServerLink | undefined
  /** The adapter's own way to open a transaction, or the application's option `transaction`. */
  readonly open: OpenTransaction<Tx> | undefined
  /** Releases the permit of this transaction. */
  readonly leave: (() => void) | undefined
}

export interface Opened<Tx> {
  readonly tx: Tx
  /** Runs a function in the asynchronous context of the library's callback. */
  readonly inContext: <T>(run: () => T) => T
  /**
   * Settles the callback that the library is waiting for: `resolve` makes it commit, and `reject` roll back.
   */
  readonly decision: { resolve(): void; reject(reason: unknown): void }
  /** Settles after the library's COMMIT or ROLLBACK. */
  readonly ended: Promise<unknown>
  readonly opening: Opening
}

/** Resolves as soon as the library has begun the transaction. */
export function openTransaction<Tx>(
  { adapter, open, leave }: Opener<Tx>,
  { kind, isolation, idleLimit, label, deadline }: BeginOptions,
): Promise<Opened<Tx>> {
  const decided = deferred<void>()
  const opened = deferred<Opened<Tx>>()
  const overdue = new OverdueConnections(deadline)
  const opening: Opening = {
    application: runsCallback(kind),
    idleLimit,
    label,
    overdue,
    limited: new Set(),
    isOver: false,
    hasEnded: false,
  }
  let isSettled = false
  const settled = () => {
    isSettled = true
  }
  decided.promise.then(settled, settled)
  const work = async (tx: Tx): Promise<void> => {
    opening.isOver = true
    const inContext = AsyncLocalStorage.snapshot()
    await undefined // `ended` is not assigned yet if the library calls back synchronously
    opened.resolve({ tx, inContext, decision: decided, ended, opening })
    return decided.promise
  }
  const ended: Promise<unknown> = runAsCallbackOf(undefined, async () => {
    await adapter.watchPool?.()
    await runAsOpening(opening, async () => open?.(work, { timeoutMs: deadline.ms, isolation }))
    checkArguments(
      `the function that opens ${adapter.name} transactions`,
      isSettled || 'call work in a new transaction, await it, and return the promise of that transaction',
    )
  })
  function end(): void {
    opening.hasEnded = true
    leave?.()
  }
  ended.then(end, (cause: unknown) => {
    opening.isOver = true
    overdue.expectEnd() // the library's own timeout may have come first, while its BEGIN is still unanswered
    end()
    opened.reject(isHoldfastError(cause) ? cause : beginFailed(adapter, cause))
  })
  return opened.promise
}

export function beginFailed({ name }: { name: string }, cause: unknown): Error {
  const server = addressIn(cause)
  return new HoldfastError(
    'STORE_UNAVAILABLE',
    { reason: `${name} could not begin a transaction${server === undefined ? '' : ` at ${server}`}` },
    { cause },
  )
}
