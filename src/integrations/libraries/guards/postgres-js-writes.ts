/** Finds the statements that a callback sends past its `tx` on postgres.js. Each `sql` object has its own query handler. */

import { sharedByCopies } from '../../../store/engine/shared-by-copies.ts'
import { isWrite } from '../../../store/sql/is-write.ts'
import { locksRows, mayWrite } from '../../../store/sql/may-write.ts'
import { noteStatement } from '../../../store/transaction/enclosing-scope.ts'
import { forbidsWrites, type Origin } from '../../../store/transaction/outside/outside-write.ts'
import type { PostgresJs } from '../postgres-js-transaction.ts'
import { wrap, wrapOnce } from '../wrap-once.ts'
import { addRoot, openedBy, originOn, rootsOf } from './outside-writes.ts'
import { type Connection, inOrder, queueOf, refusalOf, sendPast } from './stray-statements.ts'
import { lostLock, staleWriteError } from './unfenced-writes.ts'

type Sql = Pick<PostgresJs, 'unsafe'>
type Pool = Sql & { reserve(): Promise<Sql & { release(): void }> }

type Query = ReturnType<Sql['unsafe']> & {
  readonly constructor: new (strings: string[], args: unknown[], handler: object, options: object) => Query
  readonly options: object
  resolve(result: unknown): void
}

/** The members that say how a query returns its rows, and those that make it return them piece by piece. */
const FORMATS = ['isRaw', 'untransformed', 'ownParsers', 'onlyDescribe']
const STREAMS = ['streaming', 'cursorFn', 'forEachFn']

const poolOfHandler = sharedByCopies('postgresJs.pools', () => new WeakMap<object, Pool>())
/** The queries that Holdfast sends in place of the application's, because a query can run only once. */
const copies = sharedByCopies('postgresJs.copies', () => new WeakSet<object>())

export function guardPostgresJs(root: object, sql: Sql): void {
  const example = sql.unsafe('')
  const roots = addRoot(example.handler, root)
  if (roots === undefined) return
  poolOfHandler.set(example.handler, sql as Pool)
  wrapOnce('outside writes', Object.getPrototypeOf(example), 'run', (call, self, given) =>
    copies.has(self) ? call(self, given) : runQuery(self as Query, () => call(self, given)),
  )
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
  const stale = pool !== undefined && lostLock() !== undefined ? staleWriteError(textOf(query)) : undefined
  if (stale !== undefined) return query.reject(stale)
  const text = forbidsWrites(origin) ? textOf(query) : undefined
  if (
    STREAMS.some((member) => Reflect.get(query, member)) ||
    !(isWrite(text) || mayWrite(text) || locksRows(text))
  ) {
    noteStatement()
    const refusal = refusalOf(origin, text)
    return refusal === undefined ? (queueOf(handler)?.then(run) ?? run()) : query.reject(refusal)
  }
  const send = () =>
    sendPast(origin, text, {
      send: () => sendCopy(query, handler),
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
    send: () => sendCopy(query, handler),
    async run(text) {
      const own = new query.constructor([text], [], handler, { prepare: false, simple: true })
      copies.add(own)
      return (await own).length
    },
  }
}

async function sendCopy(query: Query, handler: object): Promise<unknown> {
  const copy = new query.constructor(query.strings, query.args, handler, query.options)
  for (const member of FORMATS) Reflect.set(copy, member, Reflect.get(query, member))
  copies.add(copy)
  return await copy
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

/** Includes the fragments that are nested in a template. */
function textOf(query: Query): string {
  const nested = (value: unknown) => (value instanceof query.constructor ? textOf(value as Query) : ' ? ')
  return query.strings.reduce((text, part, i) => text + nested(query.args[i - 1]) + part)
}
