import * as v from 'valibot'
import { channels } from '../../core/diagnostics/channels.ts'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { checkArguments, isObject } from '../../core/validation/arguments.ts'
import {
  type EntriesOf,
  resolveOptions,
  storedName,
  storedToken,
} from '../../core/validation/option-schemas.ts'
import { sharedByCopies } from '../../store/engine/shared-by-copies.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'
import { enclosingScopes } from '../../store/transaction/enclosing-scope.ts'
import { enclosingLibraryTransactions } from '../../store/transaction/guards/library-transaction.ts'
import type { Scope } from '../../store/transaction/scope.ts'
import { execute, query, runSteps, type Steps, wait } from '../../store/transaction/steps.ts'

export interface FenceOptions {
  /** The name of the protected resource, such as `account/42`. All writers must use the same name. */
  readonly resource: string
  /** The fencing token: the epoch of the lease or lock. */
  readonly token: bigint
  /** The holder of the lease or lock. After accepting a token, the fence rejects it from any other holder. */
  readonly holder: string
}

const Options = v.object({
  resource: storedName(500),
  token: storedToken,
  holder: storedName(),
} satisfies EntriesOf<FenceOptions>)

/**
 * An exclusive lock. Shared locks and semaphores cannot be used for fencing, because several holders with
 * different tokens are valid at the same time.
 */
export interface FencedLock {
  readonly mode: 'exclusive'
  /** The name of the lock, which is also the name of the protected resource. */
  readonly name: string
  readonly token: bigint
  readonly holder: string
}

/** For each transaction, the resources whose rows it has locked, and the holders for which it did. */
const fencedRows = sharedByCopies('fencedRows', () => new WeakMap<object, Map<string, string>>())

export function noteFencedRow(tx: object, { resource, holder }: FenceOptions): void {
  fencedRows.getOrInsertComputed(tx, () => new Map()).set(resource, holder)
}

/**
 * True if an open transaction of the caller has locked this row, so that a second connection would wait for it. A manual
 * transaction may belong to a parallel task, so it only counts for the same holder.
 */
export function isFencedByCaller({ resource, holder }: FenceOptions): boolean {
  return [...enclosingScopes(), ...enclosingLibraryTransactions()].some((tx) => {
    const fencedFor = fencedRows.get(tx)?.get(resource)
    return 'isManual' in tx && tx.isManual ? fencedFor === holder : fencedFor !== undefined
  })
}

/** Like `checkFences`, but a rejected transaction cannot commit, even if the caller catches the error. */
export function* checkFencesOrAbort(tx: Transaction, given: Parameters<typeof checkFences>[1]): Steps<void> {
  try {
    yield* checkFences(tx, given)
  } catch (error) {
    if (isHoldfastError(error, 'STALE_FENCE'))
      (tx as Transaction & Partial<Pick<Scope, 'doom'>>).doom?.(error)
    throw error
  }
}

/** Checks and stores each token. @throws STALE_FENCE with outcome `not-applied` */
export function* checkFences(
  tx: Transaction,
  given: FenceOptions | FencedLock | readonly FencedLock[],
): Steps<void> {
  if (isLockList(given)) {
    checkArguments(
      'fence',
      given.length > 0 || 'pass at least one lock: an empty list would protect nothing',
      ...Array.from(given, (lock) => isObject('each lock', lock)),
    )
    // Sort by name, so that two transactions with the same locks cannot deadlock.
    for (const lock of [...given].sort((a, b) => (a.name < b.name ? -1 : 1))) yield* checkFences(tx, lock)
    return
  }
  const options = toFenceOptions('fence', given)
  const scope = enclosingScopes().at(-1) ?? enclosingLibraryTransactions()[0]
  if (scope) noteFencedRow(scope, options)
  yield* wait(channels.fence.trace({ ...options }, () => runSteps(checkFence(tx, options))))
}

function* checkFence(tx: Transaction, options: FenceOptions): Steps<void> {
  if (!(yield* tryStoreToken(tx, options))) throw yield* staleFence(tx, options)
}

/** Returns the error for a token that the fence has rejected. */
function* staleFence(tx: Transaction, { resource, token }: FenceOptions): Steps<Error> {
  const [row] = yield* query<{ token: string | number | bigint }>(
    tx,
    sql`select token from ${tx.store.table('fence')} where resource = ${resource}`,
  )
  return new HoldfastError('STALE_FENCE', {
    resource,
    presented: token,
    current: BigInt(row?.token ?? token),
  })
}

function isLockList(given: object): given is readonly FencedLock[] {
  return Array.isArray(given)
}

/**
 * Validates the lock or token that is passed to `fence` or `fencingHeader`. Rejects shared locks,
 * because their tokens could lock out the exclusive holder.
 * @throws CONFIG_INVALID
 */
export function toFenceOptions(subject: string, given: FenceOptions | FencedLock): FenceOptions {
  if (typeof given !== 'object' || given === null) {
    throw new HoldfastError('CONFIG_INVALID', {
      subject,
      problems: ['pass a lock, or { resource, token, holder }'],
    })
  }
  return resolveOptions(subject, Options, 'mode' in given ? ofLock(subject, given) : given)
}

function ofLock(subject: string, { mode, name, token, holder }: FencedLock): FenceOptions {
  if (mode !== 'exclusive') {
    throw new HoldfastError('CONFIG_INVALID', {
      subject,
      problems: [`only exclusive locks can be used for fencing, but this lock has the mode "${mode}"`],
    })
  }
  return { resource: name, token, holder }
}

/**
 * Checks the token, stores it and locks the fence row in one statement. Returns false for a stale token.
 *
 * PostgreSQL locks the conflicting row first and then evaluates WHERE on its newest version. The row is
 * written even if the token is unchanged, so it stays locked until COMMIT. With a plain read, a stale holder
 * could commit concurrently with the next holder. Above read committed, the statement fails with 40001 if the
 * row has changed since the snapshot.
 * @see PostgreSQL manual, INSERT, ON CONFLICT Clause
 */
function* tryStoreToken(tx: Transaction, { resource, token, holder }: FenceOptions): Steps<boolean> {
  const table = tx.store.table('fence')
  const changed = yield* execute(
    tx,
    sql`
      insert into ${table} as stored (resource, token, holder)
      values (${resource}, ${token}, ${holder})
      on conflict (resource) do update
      set token = excluded.token, holder = excluded.holder, engine = null, expires_at_ms = null
      where stored.token < excluded.token
        or stored.expires_at_ms < ${tx.store.dialect.nowMs}
        or (stored.token = excluded.token and stored.holder = excluded.holder)`,
  )
  return changed === 1
}
