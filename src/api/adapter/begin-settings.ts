/**
 * Appends the idle timeout and the label to the BEGIN that a library sends on a `pg` client, which saves a round trip.
 * This is also where Holdfast learns which connection to close if that BEGIN gets no reply.
 *
 * A BEGIN is changed only if it is sent in the asynchronous context in which Holdfast opens a transaction, and before
 * the library has called back. The application's own transactions are therefore never changed.
 */

import type { EventEmitter } from 'node:events'
import { AsyncVariable } from '../../core/diagnostics/async-variable.ts'
import { type DriverCallback, fieldsOf, isStream, textOf } from '../../store/engine/driver-statement.ts'
import type { IdleLimit, TransactionLabel } from '../../store/engine/engine.ts'
import { sharedByCopies } from '../../store/engine/shared-by-copies.ts'
import { originalOf } from '../../store/orm/members.ts'
import { setIdleLimit } from '../../store/transaction/idle-limit.ts'
import { setLabel } from '../../store/transaction/label.ts'
import type { OverdueConnections } from './overdue-connections.ts'

export interface Opening {
  readonly application: boolean
  readonly idleLimit: IdleLimit
  readonly label: TransactionLabel | undefined
  /** The clients whose BEGIN has included the idle timeout. */
  readonly limited: Set<unknown>
  readonly overdue: OverdueConnections
  /** The BEGIN that the library has sent on a client of `pg`. */
  begin?: string
  isOver: boolean
  /** True once the library has finished the transaction, and may have given its connection to someone else. */
  hasEnded: boolean
}

const BEGIN = /^(?:begin|start transaction)\b[\w ,]*;?$/i

const openings = sharedByCopies('idleLimit.openings', () => new AsyncVariable<Opening>())
const extended = sharedByCopies('idleLimit.extended', () => new WeakSet<object>())
const poolOfClient = sharedByCopies('idleLimit.poolOfClient', () => new WeakMap<object, object>())

export function runAsOpening<T>(opening: Opening, open: () => T): T {
  return openings.run(opening, open)
}

/**
 * Returns true if the caller is opening a transaction on Holdfast's behalf. This includes the function that
 * the application has passed as the `transaction` option.
 */
export function isOpening(): boolean {
  return openings.get()?.isOver === false
}

/** Returns false if the transaction that is being opened will only use Holdfast's own tables. */
export function isOpeningForCallback(): boolean {
  return openings.get()?.application === true
}

export function extendsBegin(client: unknown): boolean {
  return extended.has(client as object)
}

/**
 * Applies `extendBeginOnClient` to each client of the pool, for libraries that use this pool without exposing
 * their client.
 */
export function extendBeginOnPool(pool: object): void {
  if (extended.has(pool)) return
  extended.add(pool)
  ;(pool as Partial<EventEmitter>).on?.('acquire', (client: object) => {
    poolOfClient.set(client, pool)
    extendBeginOnClient(client)
  })
}

/** Only knows the pools that were passed to `extendBeginOnPool`. */
export function isClientOf(pool: object, client: unknown): boolean {
  return poolOfClient.get(client as object) === pool
}

/** Like `extendBeginOnPool`, for the pool of Knex, whose event has another name. */
export function extendBeginOnKnexPool(pool: Partial<EventEmitter> | undefined): void {
  if (pool === undefined || extended.has(pool)) return
  extended.add(pool)
  pool.on?.('acquireSuccess', (_id, client) => extendBeginOnClient(client))
}

/**
 * Makes the client append Holdfast's settings to BEGIN, starting with its next one. Does nothing unless
 * `given` is a client of `pg`.
 */
export function extendBeginOnClient(given: unknown): void {
  const client: { query: unknown; escapeIdentifier?: unknown } = Object(given)
  if (extended.has(client) || typeof client.query !== 'function' || client.escapeIdentifier === undefined)
    return
  extended.add(client)
  const original = originalOf(client, 'query')
  client.query = (...given: unknown[]) => {
    const opening = openings.get()
    const [statement, ...rest] = given
    if (opening?.isOver !== false || !isPlainBegin(statement)) return original(client, given)
    opening.limited.add(client)
    opening.begin = String(textOf(statement))
    opening.overdue.watch(client)
    const settings = [...setIdleLimit(opening.idleLimit), ...setLabel(opening.label, client)]
    const text = [opening.begin.replace(';', ''), ...settings].join('; ')
    const both = typeof statement === 'string' ? text : { ...fieldsOf(statement), text }
    const callback = rest.at(-1)
    if (typeof callback !== 'function')
      return (original(client, [both, ...rest]) as Promise<unknown>).then(firstResult)
    const answer: DriverCallback = (error, results) => callback(error, firstResult(results))
    return original(client, [both, ...rest.slice(0, -1), answer])
  }
}

/**
 * Returns true for a BEGIN that `pg` will send with PostgreSQL's simple query protocol. Settings can be
 * appended only then, because the extended protocol allows just one statement per query.
 */
function isPlainBegin(statement: unknown): boolean {
  const text = textOf(statement)
  if (typeof text !== 'string' || !BEGIN.test(text) || isStream(statement)) return false
  return ['name', 'queryMode', 'rows', 'callback'].every((field) => Object(statement)[field] === undefined)
}

function firstResult(results: unknown): unknown {
  return Array.isArray(results) ? results[0] : results
}
