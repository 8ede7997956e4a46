/** Finds the statements that a callback sends past its `tx` on postgres.js. */

import { sharedByCopies } from '../../../store/engine/shared-by-copies.ts'
import { isWrite } from '../../../store/sql/is-write.ts'
import { locksRows, mayWrite } from '../../../store/sql/may-write.ts'
import { noteStatement } from '../../../store/transaction/enclosing-scope.ts'
import { forbidsWrites, type Origin } from '../../../store/transaction/outside/outside-write.ts'
import { fencePostgresJs, runFenced } from '../fences/postgres-js-fence.ts'
import {
  isPiecewise,
  ownQueries,
  type Pool,
  type Query,
  type Sql,
  sendCopy,
  textOf,
} from '../postgres-js-queries.ts'
import { inOrder, queueOf } from '../statement-queue.ts'
import { wrap, wrapOnce } from '../wrap-once.ts'
import { addRoot, openedBy, originOn, rootsOf } from './outside-writes.ts'
import { type Connection, refusalOf, sendPast } from './stray-statements.ts'

const poolOfHandler = sharedByCopies('postgresJs.pools', () => new WeakMap<object, Pool>())

export function guardPostgresJs(root: object, sql: Sql): void {
  const example = sql.unsafe('')
  const roots = addRoot(example.handler, root)
  if (roots === undefined) return
  poolOfHandler.set(example.handler, sql as Pool)
  fencePostgresJs(sql as Pool, roots)
  wrapOnce('outside writes', Object.getPrototypeOf(example), 'run', (call, self, given) => {
    const state = ownQueries.get(self)
    const run = () => call(self, given)
    const fenced = () => runFenced(self as Query, run)
    if (state === undefined) return runQuery(self as Query, fenced)
    return state === 'fenced' ? run() : fenced()
  })
  guardOpeners(sql, () => originOn(roots))
  wrap(sql, 'reserve', (call, self, given) => {
    const origin = originOn(roots)
    const reserving = call(self, given) as Promise<Sql>
    // This handler runs before the caller's, who gets the original promise because it can be cancelled.
    if (origin !== undefined)
      reserving.then(
        (reserved) => markAsOpenedBy(origin, reserved),
        () => {},
      )
    return reserving
  })
}

function runQuery(query: Query, run: () => unknown): unknown {
  const { handler } = query
  const pool = poolOfHandler.get(handler)
  const origin = openedBy.get(handler) ?? originOn(rootsOf.get(handler))
  const text = forbidsWrites(origin) ? textOf(query) : undefined
  if (isPiecewise(query) || !(isWrite(text) || mayWrite(text) || locksRows(text))) {
    noteStatement()
    const refusal = refusalOf(origin, text)
    return refusal === undefined ? (queueOf(handler)?.then(run) ?? run()) : query.reject(refusal)
  }
  const send = () =>
    sendPast(origin, text, {
      send: () => sendCopy(query, handler, 'unfenced'),
      async borrow(use) {
        if (pool === undefined) return use(connectionOf(query, handler, false))
        const reserved = await pool.reserve()
        return use(connectionOf(query, reserved.unsafe('').handler, true)).finally(() => reserved.release())
      },
    })
  return (pool === undefined ? inOrder(handler, send) : send()).then(
    (result) => query.resolve(result),
    (error) => query.reject(error),
  )
}

function connectionOf(query: Query, handler: object, isIdle: boolean): Connection<unknown> {
  return {
    isIdle,
    send: () => sendCopy(query, handler, 'unfenced'),
    async run(text) {
      const own = new query.constructor([text], [], handler, { prepare: false, simple: true })
      ownQueries.set(own, 'unfenced')
      return (await own).length
    },
  }
}

function guardOpeners(sql: Sql, originOf: () => Origin | undefined): void {
  for (const method of ['begin', 'savepoint'])
    wrap(sql, method, (call, self, given) => {
      const origin = originOf()
      if (origin === undefined) return call(self, given)
      const marking = (work: unknown) =>
        typeof work === 'function' ? (tx: Sql) => work(markAsOpenedBy(origin, tx)) : work
      return call(self, given.map(marking))
    })
}

function markAsOpenedBy(origin: Origin, sql: Sql): Sql {
  openedBy.set(sql.unsafe('').handler, origin)
  guardOpeners(sql, () => origin)
  return sql
}
