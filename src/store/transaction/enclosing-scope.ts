import { AsyncVariable } from '../../core/diagnostics/async-variable.ts'
import { sharedByCopies } from '../engine/shared-by-copies.ts'
import type { Transaction } from '../store.ts'
import type { OwnScope } from './own-scope.ts'

const callbacks = sharedByCopies('callbacks', () => new AsyncVariable<readonly OwnScope[] | undefined>())

/**
 * Runs the callback of `scopes`, so that `enclosingScopes` finds them. Pass undefined for Holdfast's own work.
 */
export function runAsCallbackOf<T>(scopes: readonly OwnScope[] | undefined, run: () => T): T {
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
export function callbackScopes(): readonly OwnScope[] | undefined {
  return callbacks.get()
}

/** True if the callback of `scope` has led to this call, even if its transaction has ended since. */
export function isInCallbackOf(scope: OwnScope): boolean {
  return callbacks.get()?.includes(scope) === true
}

const REPLAYED: readonly OwnScope[] = []

/**
 * Runs a saga's code in a context in which `isReplayed` returns true. The callbacks of its steps run outside
 * that context.
 */
export function runAsReplayed<T>(run: () => T): T {
  return callbacks.run(REPLAYED, run)
}

/** True in code that a replay runs again. */
export function isReplayed(): boolean {
  return callbacks.get() === REPLAYED
}
