/**
 * A database that is full or read-only keeps its connections, so its error looks like that of a bad row. But
 * it is an outage. Like a lost connection, it therefore fails the whole transaction, even if the callback has
 * wrapped the error, or has caught it around a savepoint. See docs/design/connections.md.
 */
import type { OwnScope } from './own-scope.ts'

/** Returns the outcome of `callback`, or throws STORE_UNAVAILABLE if one of its own databases has refused a write. */
export async function unlessRefused<T>(scopes: readonly OwnScope[], callback: () => T): Promise<Awaited<T>> {
  try {
    return await callback()
  } catch (error) {
    for (const scope of scopes) await scope.inspectFailure(error)
    throw error
  } finally {
    for (const scope of scopes) if (scope.refusal !== undefined) await scope.throwIfRefused()
  }
}
