/**
 * Decides whether a write that bypasses a callback's `tx` is refused. Such a write uses another connection, so it is
 * not rolled back if the callback fails, and a retry repeats it. It is not redirected to `tx`, because it may be an
 * audit row that is meant to survive, or another request's write in a batch.
 *
 * `integrations/libraries/outside-writes.ts` finds these writes.
 */
import { HoldfastError } from '../../core/errors/errors.ts'
import { sharedByCopies } from '../engine/shared-by-copies.ts'
import { engineOf } from '../orm/engine-of.ts'
import { callbackScopes } from './enclosing-scope.ts'
import type { OwnScope } from './own-scope.ts'

/** The transactions that cannot write, so that their callbacks have no atomicity to lose. */
export const readOnlyScopes = sharedByCopies('outsideWrites.readOnly', () => new WeakSet<object>())
const outlived = sharedByCopies('outsideWrites.outlived', () => new WeakSet<object>())
const refusals = sharedByCopies('outsideWrites.refusals', () => new WeakSet<object>())

/** Matches the start of a write up to its table, which contains no values. */
const HEAD = /^\s*((?:insert into|update|delete from|merge into)\s+[\w."`]+)/i

/** Returns the transaction of the callback that has led to this call, if it is on one of these root objects. */
export function callbackOn(roots: ReadonlySet<unknown> | undefined): OwnScope | undefined {
  return callbackScopes()?.find(
    (scope) => forbidsWrites(scope) && roots?.has(engineOf(scope.store).library?.root),
  )
}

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

/** `write` names the write for the reader. By default, that is the start of its SQL. */
export function outsideWriteError(
  scope: OwnScope,
  text: unknown,
  write = HEAD.exec(String(text))?.[1],
): Error {
  const error = new HoldfastError('CONFIG_INVALID', {
    subject: engineOf(scope.store).library?.name ?? 'transaction',
    problems: [
      `${write ?? 'a write'} is outside the transaction of its callback, so a retry would repeat it; ` +
        'use tx, or a client with its own connections for a write that must survive a rollback',
    ],
  })
  refusals.add(error)
  return error
}

/** Drizzle wraps the driver's errors in its own, which would hide the remedy and be retried. */
export function unwrapRefusal(thrown: unknown): unknown {
  const { cause, message } = Object(thrown)
  return refusals.has(cause) && /^Failed (?:to run the )?query/.test(message) ? cause : thrown
}
