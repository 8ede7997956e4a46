/**
 * Finds the writes that a callback makes past its `tx`, for the drivers. store/transaction/outside-write.ts has the rule.
 *
 * A statement is outside if the callback sends it through the root object, or on a connection or in a transaction that
 * it has taken from the root object. The guards watch statements and not query builders, because `tx` can run a query
 * that `db` has built. Holdfast takes its own connections outside the callback's context, so ids and locks pass.
 */
import { withUsersFrames } from '../../core/diagnostics/users-frames.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import { fieldsOf, isStream, textOf } from '../../store/engine/driver-statement.ts'
import { sharedByCopies } from '../../store/engine/shared-by-copies.ts'
import { engineOf } from '../../store/orm/engine-of.ts'
import type { Method } from '../../store/orm/members.ts'
import type { DialectName } from '../../store/sql/dialect.ts'
import { isWrite } from '../../store/sql/is-write.ts'
import { callbackScopes, runAsCallbackOf } from '../../store/transaction/enclosing-scope.ts'
import { forbidsWrites, refusals } from '../../store/transaction/outside-write.ts'
import type { OwnScope } from '../../store/transaction/own-scope.ts'
import { sharedConnections } from './drivers.ts'
import { staleWriteError } from './unfenced-writes.ts'
import { wrap, wrapOnce } from './wrap-once.ts'

/** Matches the start of a write up to its table, which contains no values. */
const HEAD = /^\s*((?:insert into|update|delete from|merge into)\s+[\w."`]+)/i

/** Maps the object that sends statements to the objects that were passed to `holdfast`. Several can share a pool. */
export const rootsOf = sharedByCopies('outsideWrites.roots', () => new WeakMap<object, Set<object>>())
/** Maps a connection or a transaction to the transaction of the callback that has opened it. */
export const openedBy = sharedByCopies('outsideWrites.openedBy', () => new WeakMap<object, OwnScope>())

/** Registers `root` as a user of `sender`. Returns the set of its users the first time, and otherwise undefined. */
export function addRoot(sender: object, root: object): ReadonlySet<object> | undefined {
  const known = rootsOf.get(sender)
  const roots = (known ?? new Set<object>()).add(root)
  rootsOf.set(sender, roots)
  return known === undefined ? roots : undefined
}

/** Returns the transaction of the callback that has led to this call, if it is on one of these root objects. */
export function callbackOn(roots: ReadonlySet<unknown> | undefined): OwnScope | undefined {
  return callbackScopes()?.find(
    (scope) => forbidsWrites(scope) && roots?.has(engineOf(scope.store).library?.root),
  )
}

/** `write` names the write for the reader. By default, that is the start of its SQL. */
export function outsideWriteError(
  scope: OwnScope,
  text: unknown,
  write = HEAD.exec(String(text))?.[1],
): Error {
  const subject = engineOf(scope.store).library?.name ?? 'transaction'
  const problem =
    `${write ?? 'a write'} is outside the transaction of its callback, so a retry would repeat it; ` +
    'use tx, or a client with its own connections for a write that must survive a rollback'
  const error = withUsersFrames(() => new HoldfastError('CONFIG_INVALID', { subject, problems: [problem] }))
  refusals.add(error)
  return error
}

/** Returns the error for a statement that bypasses the transaction `scope`, or undefined if it may be sent. */
export function refusalOf(
  scope: OwnScope | undefined,
  statement: unknown,
  dialect?: DialectName,
): Error | undefined {
  if (!forbidsWrites(scope)) return undefined
  const text = textOf(statement)
  return isWrite(text, dialect) ? outsideWriteError(scope, text) : undefined
}

/** Guards asynchronous methods whose first argument is a statement. `scopeOf` returns the transaction that they bypass, and `isOnRoot` whether they may be outside any fence. */
export function guardMethods(
  target: object,
  methods: readonly string[],
  scopeOf: (self: object) => OwnScope | undefined,
  isOnRoot = (_self: object) => false,
): void {
  for (const method of methods)
    wrapOnce('outside writes', target, method, (call, self, given) => {
      const refusal =
        refusalOf(scopeOf(self), given[0]) ?? (isOnRoot(self) ? staleWriteError(given[0]) : undefined)
      return refusal === undefined ? call(self, given) : Promise.reject(refusal)
    })
}

/** Guards only `pool.query`, for a library that may take a connection in the asynchronous context of another request. */
export function guardPgPoolQuery(root: object, pool: object): void {
  const roots = addRoot(pool, root)
  if (roots === undefined) return
  wrap(pool, 'query', (call, self, given) => {
    const refusal = refusalOf(callbackOn(roots), given[0]) ?? staleWriteError(given[0])
    return refusal === undefined ? callOutside(call, self, given) : failQuery(refusal, given)
  })
}

const guardedPools = sharedByCopies('outsideWrites.guardedPools', () => new WeakSet<object>())

export function guardPgPool(
  root: object,
  pool: { on(event: 'acquire', listener: (client: object) => void): unknown },
): void {
  guardPgPoolQuery(root, pool)
  if (guardedPools.has(pool)) return
  guardedPools.add(pool)
  pool.on('acquire', (client) => void openedBy.delete(client))
  wrap(pool, 'connect', (call, self, given) => {
    const scope = callbackOn(rootsOf.get(pool))
    if (scope === undefined) return callOutside(call, self, given)
    const [callback] = given
    if (typeof callback !== 'function')
      return (callOutside(call, self, given) as Promise<object>).then((client) =>
        guardPgClient(client, scope),
      )
    const guarded = (error: unknown, client?: object, release?: unknown) =>
      callback(error, client && guardPgClient(client, scope), release)
    return callOutside(call, self, [guarded])
  })
}

/**
 * A pool calls back in the asynchronous context of the code that has released or opened the connection, which may be another
 * request's callback. So its sockets get no context, and a callback gets that of its caller.
 */
function callOutside(
  call: (self: object, given: unknown[]) => unknown,
  self: object,
  given: unknown[],
): unknown {
  const scopes = callbackScopes()
  const callback = given.at(-1)
  if (typeof callback === 'function')
    given[given.length - 1] = (...answer: unknown[]) => runAsCallbackOf(scopes, () => callback(...answer))
  return runAsCallbackOf(undefined, () => call(self, given))
}

function guardPgClient(client: object, scope: OwnScope): object {
  openedBy.set(client, scope)
  wrapOnce('outside writes', client, 'query', (call, self, given) => {
    const refusal = refusalOf(openedBy.get(client), given[0])
    return refusal === undefined ? call(self, given) : failQuery(refusal, given)
  })
  return client
}

/** Reports an error in the form that the caller of pg's `query` expects. */
function failQuery(error: Error, given: readonly unknown[]): unknown {
  if (isStream(given[0])) throw error
  const last = given.at(-1)
  const callback = typeof last === 'function' ? last : fieldsOf(given[0]).callback
  return callback === undefined ? Promise.reject(error) : queueMicrotask(() => callback(error))
}

/** PGlite's `sql` calls `query`. A transaction that a callback opens begins only after the callback's own has ended. */
export function guardPglite(root: object, db: object): void {
  const roots = addRoot(db, root)
  if (roots === undefined) return
  guardMethods(
    db,
    ['query', 'exec'],
    () => callbackOn(roots),
    () => true,
  )
  wrap(db, 'transaction', (call, self, [work, ...rest]) => {
    const scope = callbackOn(roots)
    if (scope === undefined) return call(self, [work, ...rest])
    const guarded = (tx: object) => {
      guardMethods(tx, ['query', 'exec', 'sql'], () => scope)
      return (work as Method)(tx)
    }
    return call(self, [guarded, ...rest])
  })
}

/**
 * Guards a connection of a synchronous driver, on which a write would block the process until it fails with SQLITE_BUSY.
 * A statement that was prepared before `holdfast(db)` still does that.
 */
export function guardSqlite(root: object, db: object): void {
  const roots = addRoot(db, root)
  if (roots === undefined) return
  function check(text: unknown): void {
    const scope = callbackOn(roots)
    const refusal = refusalOf(scope, text, 'sqlite')
    if (refusal !== undefined && !isUsedBy(scope as OwnScope, db)) throw refusal
    const stale = staleWriteError(text, 'sqlite')
    if (stale !== undefined && !Object(db).inTransaction && !Object(db).isTransaction) throw stale
  }
  wrap(db, 'exec', (call, self, given) => {
    check(given[0])
    return call(self, given)
  })
  wrap(db, 'prepare', (call, self, given) => {
    const statement = call(self, given) as object
    if (!isWrite(given[0], 'sqlite')) return statement
    for (const method of ['run', 'get', 'all', 'iterate'])
      wrap(statement, method, (run, prepared, values) => {
        check(given[0])
        return run(prepared, values)
      })
    return statement
  })
}

/** A callback runs on the application's own connection if the database is in memory, or with the `transaction` option. */
export function isUsedBy({ store }: OwnScope, db: object): boolean {
  return sharedConnections.has(db) || engineOf(store).library?.opener === 'option'
}
