/**
 * Finds the statements that a callback sends past its `tx`. stray-statements.ts decides what happens to them.
 *
 * A statement is outside if the callback sends it through the root object, or on a connection or in a transaction that
 * it has taken from the root object. The guards watch statements and not query builders, because `tx` can run a query
 * that `db` has built. Holdfast takes its own connections outside the callback's context, so ids and locks pass.
 *
 * A library's guard sees a statement before it takes a connection, because writes that are held back would otherwise
 * fill the pool.
 */
import { textOf } from '../../../store/engine/driver-statement.ts'
import { sharedByCopies } from '../../../store/engine/shared-by-copies.ts'
import { engineOf } from '../../../store/orm/engine-of.ts'
import type { Method } from '../../../store/orm/members.ts'
import { isWrite } from '../../../store/sql/is-write.ts'
import {
  findOrigin,
  forbidsWrites,
  holdWrite,
  type Origin,
} from '../../../store/transaction/outside/outside-write.ts'
import { sharedConnections } from '../drivers.ts'
import { fencePglite } from '../fences/pglite-fence.ts'
import { fenceSqlite } from '../fences/sqlite-fence.ts'
import { wrap } from '../wrap-once.ts'
import { refusalOf, sendPast, strayWriteError } from './stray-statements.ts'

/** Maps the object that sends statements to the objects that were passed to `holdfast`. Several can share a pool. */
export const rootsOf = sharedByCopies('outsideWrites.roots', () => new WeakMap<object, Set<object>>())
/** Maps a connection or a transaction to the code that has opened it. */
export const openedBy = sharedByCopies('outsideWrites.openedBy', () => new WeakMap<object, Origin>())

/** Registers `root` as a user of `sender`. Returns the set of its users the first time, and otherwise undefined. */
export function addRoot(sender: object, root: object): ReadonlySet<object> | undefined {
  const known = rootsOf.get(sender)
  const roots = (known ?? new Set<object>()).add(root)
  rootsOf.set(sender, roots)
  return known === undefined ? roots : undefined
}

/** Returns the callback on one of these root objects, or the code of a saga, that has led to this call. */
export function originOn(roots: ReadonlySet<unknown> | undefined): Origin | undefined {
  return roots && findOrigin((store) => roots.has(engineOf(store).library?.root))
}

/** Holds back a statement whose text shows that it writes. The guard of the connection judges all others. */
export function holdIfWrite<T>(
  origin: Origin | undefined,
  text: unknown,
  send: () => Promise<T>,
): Promise<T> {
  const isStray = forbidsWrites(origin) && isWrite(text, origin.store.dialect.name)
  return isStray ? holdWrite(origin, strayWriteError(origin, text), send) : send()
}

/**
 * PGlite's `sql` calls `query`. It has one session, so a transaction that a callback opens begins only after the
 * callback's own has ended, and there is no connection for a trial. In a saga's code, a function therefore passes.
 */
export function guardPglite(root: object, db: object): void {
  const roots = addRoot(db, root)
  if (roots === undefined) return
  fencePglite(db, roots)
  function guard(target: object, methods: readonly string[], originOf: () => Origin | undefined): void {
    for (const method of methods)
      wrap(target, method, (call, self, given) => {
        const [origin, text] = [originOf(), textOf(given[0])]
        const send = () => call(self, given) as Promise<unknown>
        return origin && 'refuse' in origin
          ? holdIfWrite(origin, text, send)
          : sendPast(origin, text, { send })
      })
  }
  guard(db, ['query', 'exec'], () => originOn(roots))
  wrap(db, 'transaction', (call, self, [work, ...rest]) => {
    const origin = originOn(roots)
    if (origin === undefined) return call(self, [work, ...rest])
    const guarded = (tx: object) => {
      guard(tx, ['query', 'exec', 'sql'], () => origin)
      return (work as Method)(tx)
    }
    return call(self, [guarded, ...rest])
  })
}

/**
 * Guards a connection of a synchronous driver. Its caller always waits for a write, which would block the process until
 * it fails with SQLITE_BUSY. A statement that was prepared before `holdfast(db)` still does that.
 */
export function guardSqlite(root: object, db: object): void {
  const roots = addRoot(db, root)
  if (roots === undefined) return
  fenceSqlite(db, roots)
  function check(text: unknown): void {
    const origin = originOn(roots)
    const refusal = origin && !isUsedBy(origin, db) ? refusalOf(origin, text) : undefined
    if (refusal !== undefined) throw refusal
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

/** Holdfast uses the application's own connection if the database is in memory, and so does a callback with the `transaction` option. */
export function isUsedBy(origin: Origin, db: object): boolean {
  return (
    sharedConnections.has(db) ||
    (!('refuse' in origin) && engineOf(origin.store).library?.opener === 'option')
  )
}
