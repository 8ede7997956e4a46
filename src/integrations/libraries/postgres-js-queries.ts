/** Reads and resends the queries of postgres.js, for the guards and the fences. Each `sql` object has its own query handler. */
import { sharedByCopies } from '../../store/engine/shared-by-copies.ts'
import type { PostgresJs } from './postgres-js-transaction.ts'

export type Sql = Pick<PostgresJs, 'unsafe'>
export type Reserved = Sql & { release(): void }
export type Pool = Pick<PostgresJs, 'unsafe' | 'options'> & { reserve(): Promise<Reserved> }

export type Query = ReturnType<Sql['unsafe']> & {
  readonly constructor: new (strings: string[], args: unknown[], handler: object, options: object) => Query
  readonly options: object
  resolve(result: unknown): void
}

/** The members that say how a query returns its rows, and those that make it return them piece by piece. */
const FORMATS = ['isRaw', 'untransformed', 'ownParsers', 'onlyDescribe']
const STREAMS = ['streaming', 'cursorFn', 'forEachFn']

/** The queries that Holdfast sends itself. They bypass the guard of stray writes, and the fence unless they are `unfenced`. */
export const ownQueries = sharedByCopies('postgresJs.own', () => new WeakMap<object, 'fenced' | 'unfenced'>())

export function isPiecewise(query: Query): boolean {
  return STREAMS.some((member) => Reflect.get(query, member))
}

/** Sends a copy in place of the application's query, because a query can run only once. */
export async function sendCopy(
  query: Query,
  handler: object,
  state: 'fenced' | 'unfenced' = 'fenced',
): Promise<unknown> {
  const copy = new query.constructor(query.strings, query.args, handler, query.options)
  for (const member of FORMATS) Reflect.set(copy, member, Reflect.get(query, member))
  ownQueries.set(copy, state)
  return await copy
}

export async function sendOwn(sql: Sql, text: string, values: readonly unknown[]): Promise<unknown> {
  const query = sql.unsafe(text, [...values])
  ownQueries.set(query, 'fenced')
  return await query
}

/** Includes the fragments that are nested in a template. */
export function textOf(query: Query): string {
  const nested = (value: unknown) => (value instanceof query.constructor ? textOf(value as Query) : ' ? ')
  return query.strings.map((part, i) => (i === 0 ? part : nested(query.args[i - 1]) + part)).join('')
}
