import { AsyncVariable } from '../../core/diagnostics/async-variable.ts'
import { sharedByCopies } from '../engine/shared-by-copies.ts'
import type { Store, Transaction } from '../store.ts'
import type { OwnScope } from './own-scope.ts'

/** The code of a saga between its steps, during one run. */
export interface ReplayedCode {
  readonly store: Store
  /** False once the run has left memory. A timer that its code has started may then serve other callers. */
  readonly isRunning: boolean
  /** Makes the saga stuck. */
  refuse(error: Error): void
}

/** What `outside` has left. */
export interface Left {
  readonly scopes: readonly OwnScope[]
  /** True if a transaction was open, so that the caller may hold the last connection of a pool. */
  readonly holdsConnection: boolean
  /** True in the application's logger, if Holdfast has called it. */
  readonly isLogger: boolean
}

/** The transactions whose callbacks have led to a call. The list is empty in a saga's code, and in `outside`. */
export type Callers = readonly OwnScope[] & { readonly saga?: ReplayedCode; readonly left?: Left }

const callbacks = sharedByCopies('callbacks', () => new AsyncVariable<Callers | undefined>())

/**
 * Runs the callback of `scopes`, so that `enclosingScopes` finds them. Pass undefined for Holdfast's own work.
 */
export function runAsCallbackOf<T>(scopes: Callers | undefined, run: () => T): T {
  return callbacks.get() === scopes ? run() : callbacks.run(scopes, run)
}

/**
 * Runs application code inside `tx`, a transaction that Holdfast has opened for its own statements, so that
 * `enclosingScopes` finds `tx`.
 */
export function runWithin<T>(tx: Transaction, run: () => T): T {
  return callbacks.run([...enclosingScopes(), tx as Transaction & OwnScope], run)
}

/** Returns the open transactions whose callbacks have led to this call, on any database. */
export function enclosingScopes(): OwnScope[] {
  return callbacks.get()?.filter((scope) => !scope.hasEnded) ?? []
}

/** Like `enclosingScopes`, but includes the transactions that have ended, and allocates nothing. */
export function callbackScopes(): Callers | undefined {
  return callbacks.get()
}

/** True if the callback of `scope` has led to this call, even if its transaction has ended since. */
export function isInCallbackOf(scope: OwnScope): boolean {
  return callbacks.get()?.includes(scope) === true
}

/**
 * Runs a saga's code in a context in which `isReplayed` returns true. The callbacks of its steps run outside
 * that context.
 */
export function runAsReplayed<T>(saga: ReplayedCode, run: () => T): T {
  return callbacks.run(Object.assign([], { saga }), run)
}

/** True in code that a replay runs again. */
export function isReplayed(): boolean {
  return callbacks.get()?.saga !== undefined
}

/** True in `outside`, if it was called while a transaction was open. */
export function isBesideTransaction(): boolean {
  return callbacks.get()?.left?.holdsConnection === true
}

/** Records that the caller's callbacks are sending a statement, which shows that they are not waiting for a stray write. */
export function noteStatement(): void {
  const scopes = callbacks.get()
  if (scopes !== undefined) for (const scope of scopes) scope.statements += 1
}
