/** Finds the writes that a callback makes past its `tx` on postgres.js. Each `sql` object has its own query handler. */

import type { OwnScope } from '../../store/transaction/own-scope.ts'
import { addRoot, callbackOn, openedBy, refusalOf, rootsOf } from './outside-writes.ts'
import type { PostgresJs } from './postgres-js-transaction.ts'
import { lostLock, staleWriteError } from './unfenced-writes.ts'
import { wrap, wrapOnce } from './wrap-once.ts'

type Sql = Pick<PostgresJs, 'unsafe'>
type Query = ReturnType<Sql['unsafe']>

export function guardPostgresJs(root: object, sql: Sql): void {
  const example = sql.unsafe('')
  const roots = addRoot(example.handler, root)
  if (roots === undefined) return
  wrapOnce('outside writes', Object.getPrototypeOf(example), 'run', (call, self, given) => {
    const query = self as Query
    const scope = openedBy.get(query.handler) ?? callbackOn(rootsOf.get(query.handler))
    const isStale = rootsOf.has(query.handler) && lostLock() !== undefined
    const refusal = scope
      ? refusalOf(scope, textOf(query))
      : isStale
        ? staleWriteError(textOf(query))
        : undefined
    return refusal === undefined ? call(self, given) : query.reject(refusal)
  })
  guardOpeners(sql, () => callbackOn(roots))
  wrap(sql, 'reserve', (call, self, given) => {
    const scope = callbackOn(roots)
    const reserving = call(self, given) as Promise<Sql>
    // This handler runs before the caller's, who gets the original promise because it can be cancelled.
    if (scope !== undefined)
      reserving.then(
        (reserved) => markAsOpenedBy(scope, reserved),
        () => {},
      )
    return reserving
  })
}

function guardOpeners(sql: Sql, scopeOf: () => OwnScope | undefined): void {
  for (const method of ['begin', 'savepoint'])
    wrap(sql, method, (call, self, given) => {
      const scope = scopeOf()
      if (scope === undefined) return call(self, given)
      const marking = (work: unknown) =>
        typeof work === 'function' ? (tx: Sql) => work(markAsOpenedBy(scope, tx)) : work
      return call(self, given.map(marking))
    })
}

function markAsOpenedBy(scope: OwnScope, sql: Sql): Sql {
  openedBy.set(sql.unsafe('').handler, scope)
  guardOpeners(sql, () => scope)
  return sql
}

/** Includes the fragments that are nested in a template. */
function textOf(query: Query): string {
  const nested = (value: unknown) => (value instanceof query.constructor ? textOf(value as Query) : ' ? ')
  return query.strings.reduce((text, part, i) => text + nested(query.args[i - 1]) + part)
}
