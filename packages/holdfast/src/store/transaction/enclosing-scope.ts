import { AsyncLocalStorage } from 'node:async_hooks'
import type { OwnScope } from './own-scope.ts'

const callbacks = new AsyncLocalStorage<OwnScope | undefined>()

/**
 * Runs the callback of `scope`, so that `enclosingScope` finds it. Pass undefined for Holdfast's own work.
 */
export function runAsCallbackOf<T>(scope: OwnScope | undefined, run: () => T): T {
  return callbacks.getStore() === scope ? run() : callbacks.run(scope, run)
}

/** Returns the open transaction whose callback has led to this call. */
export function enclosingScope(): OwnScope | undefined {
  const scope = callbacks.getStore()
  return scope?.hasEnded ? undefined : scope
}
