/**
 * A process can have several copies of Holdfast on one pool: one in each bundle, or one more after each reload. A
 * connection must still have one guard, so all copies share the state that they keep about a library's objects.
 */

/**
 * Copies of Holdfast in one process call each other's `CommitGate`, `Scope` and `BorrowedClient` objects.
 * Increase this number if one of those interfaces changes.
 * Copies with different numbers share nothing, and reject each other's connections (orm/watch.ts).
 */
export const GUARD_PROTOCOL = 1

/** Returns the value that the first copy of Holdfast in this process has created under this name. */
export function sharedByCopies<T>(name: string, create: () => T): T {
  const shared = globalThis as Record<symbol, T>
  const key = Symbol.for(`holdfast.guards.${GUARD_PROTOCOL}.${name}`)
  shared[key] ??= create()
  return shared[key]
}
