/**
 * Decides whether a write that bypasses a callback's `tx` is refused. Such a write uses another connection, so it is
 * not rolled back if the callback fails, and a retry repeats it. It is not redirected to `tx`, because it may be an
 * audit row that is meant to survive, or another request's write in a batch.
 *
 * `integrations/libraries/outside-writes.ts` finds these writes.
 */
import { sharedByCopies } from '../engine/shared-by-copies.ts'
import type { OwnScope } from './own-scope.ts'

/** The transactions that cannot write, so that their callbacks have no atomicity to lose. */
export const readOnlyScopes = sharedByCopies('outsideWrites.readOnly', () => new WeakSet<object>())
const outlived = sharedByCopies('outsideWrites.outlived', () => new WeakSet<object>())
/** The errors with which writes have been refused. */
export const refusals = sharedByCopies('outsideWrites.refusals', () => new WeakSet<object>())

export function forbidsWrites(scope: OwnScope | undefined): scope is OwnScope {
  return scope !== undefined && (!scope.hasEnded || outlived.has(scope)) && !readOnlyScopes.has(scope)
}

/**
 * Goes on refusing writes until a callback that has outlived its transaction has finished. It may be waiting on another
 * connection for a row that `tx` had locked, and would write as soon as the timeout has released that row.
 */
export async function forbidWritesUntil<T>(scopes: readonly OwnScope[], running: T): Promise<Awaited<T>> {
  for (const scope of scopes) outlived.add(scope)
  try {
    return await running
  } finally {
    for (const scope of scopes) outlived.delete(scope)
  }
}

/** Drizzle wraps the driver's errors in its own, which would hide the remedy and be retried. */
export function unwrapRefusal(thrown: unknown): unknown {
  const { cause, message } = Object(thrown)
  return refusals.has(cause) && /^Failed (?:to run the )?query/.test(message) ? cause : thrown
}
