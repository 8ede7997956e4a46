/**
 * Several copies of Holdfast can use the same pool in one process, for example if each bundle contains one,
 * or after a hot reload. Each connection must still be intercepted only once, so all copies share their state
 * about a library's objects.
 *
 * The copies call each other's `CommitGate`, `Scope` and `BorrowedClient` objects, whose interfaces are private.
 * Copies of different versions therefore share nothing, and reject each other's connections (orm/watch.ts).
 */
import { VERSION } from '../../core/version.ts'

/** Returns the value that the first copy of Holdfast in this process has created under this name. */
export function sharedByCopies<T>(name: string, create: () => T): T {
  const shared = globalThis as Record<symbol, T>
  const key = Symbol.for(`holdfast.guards.${VERSION}.${name}`)
  shared[key] ??= create()
  return shared[key]
}
