/**
 * Several copies of Holdfast can use the same pool in one process, for example if each bundle contains one,
 * or after a hot reload. Each connection must still be intercepted only once, so all copies share their state
 * about a library's objects.
 */

/**
 * Copies of Holdfast in one process call each other's `CommitGate`, `Scope` and `BorrowedClient` objects.
 * Increase this number if one of those interfaces changes.
 * Copies with different numbers share nothing, and reject each other's connections (orm/watch.ts).
 */
export const GUARD_PROTOCOL = 2

/** Returns the value that the first copy of Holdfast in this process has created under this name. */
export function sharedByCopies<T>(name: string, create: () => T): T {
  const shared = globalThis as Record<symbol, T>
  const key = Symbol.for(`holdfast.guards.${GUARD_PROTOCOL}.${name}`)
  shared[key] ??= create()
  return shared[key]
}
