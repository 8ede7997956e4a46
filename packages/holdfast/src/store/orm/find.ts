/**
 * Detects which library a transaction object belongs to. This code reads private fields of the libraries, so
 * `test/store/orm/libraries` runs it with the oldest and the newest supported version of each.
 */

import { borrowedClients } from '../engine/borrowed-client.ts'
import type { SendToDriver } from '../engine/engine.ts'
import type { DialectName } from '../sql/dialect.ts'
import { isPg, isSyncSqlite, ofDriver, sendToSqlite } from './drivers.ts'
import type { CommitGate } from './gate.ts'
import { ofKysely } from './kysely.ts'
import { type DetectedTransaction, noTransaction, unsupportedDriver } from './link.ts'
import { ofPrisma } from './prisma.ts'
import { type Foreign, watch } from './watch.ts'

/**
 * Returns the transaction that `handle` represents, or undefined if its library is unknown.
 * @throws CONFIG_INVALID if the object has no open transaction; UNSUPPORTED for an unknown driver
 */
export function findTransaction(handle: Foreign): DetectedTransaction | undefined {
  if (Object(handle) !== handle) return undefined
  // Test for Prisma first: its models are properties, and their names could match the tests below.
  if (typeof handle.$queryRawUnsafe === 'function') return ofPrisma(handle)
  if (isPg(handle)) return ofDriver('pg', handle)
  if (isSyncSqlite(handle)) return ofDriver('SQLite', handle)
  if (typeof handle.getExecutor === 'function') return ofKysely(handle)
  if (typeof handle.getTransactionContext === 'function') return ofMikroOrm(handle)
  if (typeof handle.startTransaction === 'function') return ofTypeOrm(handle)
  if (typeof handle.getRepository === 'function') return ofTypeOrm(handle.queryRunner)
  if (typeof handle.client?.acquireConnection === 'function') return ofKnex(handle)
  if (handle.session?.dialect !== undefined) return ofDrizzle(handle)
  if (typeof (handle.sequelize ?? handle).getDialect === 'function') return ofSequelize(handle)
  if ('totalCount' in handle) throw noTransaction('pg')
  return undefined
}

function dialectOf(library: string, name: string): DialectName {
  if (/^(?:postgres|pg$)/i.test(name)) return 'postgres'
  // The npm package `sqlite3` is not supported. The store would need a different driver, and two copies of
  // SQLite in one process do not see each other's file locks.
  if (name === 'better-sqlite3') return 'sqlite'
  throw unsupportedDriver(library)
}

function ofMikroOrm(em: Foreign): DetectedTransaction {
  const found = findTransaction(em.getTransactionContext())
  if (found === undefined) throw noTransaction('MikroORM')
  return found
}

function ofTypeOrm(runner: Foreign): DetectedTransaction {
  const library = 'TypeORM'
  if (borrowedClients.has(runner?.databaseConnection)) return ofDriver(library, runner.databaseConnection)
  if (!runner?.isTransactionActive || runner.isReleased) throw noTransaction(library)
  const dialect = dialectOf(library, runner.driver.options.type)
  if (dialect === 'postgres') return ofDriver(library, runner.databaseConnection)
  const { gate } = watch(runner, 'query', dialect)
  const send: SendToDriver = (statement) => sendToSqlite(runner.driver.databaseConnection, statement)
  return { dialect, link: () => ({ library, gate, send }) }
}

function ofSequelize({ id, connection, finished, parent }: Foreign): DetectedTransaction {
  const library = 'Sequelize'
  if (connection === undefined) throw noTransaction(library)
  // Sequelize marks a transaction as finished even while Holdfast is delaying its COMMIT (see gate.ts).
  if (finished && !(connection.uuid === id && watch(connection, 'query', 'postgres').gate.isHolding))
    throw noTransaction(library)
  return parent ? ofSequelize(parent) : ofDriver(library, connection)
}

function ofKnex(trx: Foreign): DetectedTransaction {
  const library = 'Knex'
  if (!trx.isTransaction) throw noTransaction(library)
  const dialect = dialectOf(library, trx.client.driverName)
  const gateOf = ({ client, parentTransaction: parent }: Foreign): CommitGate =>
    watchKnex(client, dialect, parent && gateOf(parent))
  const gate = gateOf(trx)
  // Knex marks a transaction as completed even while Holdfast is delaying its COMMIT (see gate.ts).
  if (trx.isCompleted() && !gate.isHolding) throw noTransaction(library)
  const send: SendToDriver = async (statement) => {
    const connection = await trx.client.acquireConnection()
    if (gate.state === 'idle' || (trx.isCompleted() && !gate.isHolding)) throw noTransaction(library)
    return dialect === 'postgres' ? connection.query(statement) : sendToSqlite(connection, statement)
  }
  return { dialect, link: () => ({ library, gate, send }) }
}

/**
 * Routes the statements of a Knex client through a `CommitGate`. Knex creates a new client for each nested
 * transaction, so those clients are routed through the same gate.
 */
function watchKnex(client: Foreign, dialect: DialectName, shared: CommitGate | undefined): CommitGate {
  const { gate } = watch(client, '_query', dialect, { at: 1, shared })
  client.transaction = (...given: unknown[]) => {
    const nested = Object.getPrototypeOf(client).transaction.apply(client, given)
    const { savepoint } = nested
    nested.savepoint = (connection: unknown) => {
      watchKnex(nested.trxClient, dialect, gate)
      return savepoint.call(nested, connection)
    }
    return nested
  }
  return gate
}

const drizzleClasses = new WeakSet<object>()
const endedDrizzle = new WeakSet<object>()

function ofDrizzle(tx: Foreign): DetectedTransaction {
  const { client } = tx.session
  const isTransaction = typeof tx.rollback === 'function'
  if (isTransaction ? endedDrizzle.has(tx) : !borrowedClients.has(client)) throw noTransaction('Drizzle')
  const found = ofDriver('Drizzle', client)
  if (isTransaction && found.dialect === 'postgres') trackTransactionEnds(Object.getPrototypeOf(tx))
  return found
}

/**
 * Patches Drizzle to record when a transaction ends. Without this, an old transaction object could write
 * through a connection that now belongs to another transaction.
 */
function trackTransactionEnds(prototype: Foreign): void {
  if (drizzleClasses.has(prototype)) return
  drizzleClasses.add(prototype)
  const { execute } = prototype
  prototype.execute = function (this: Foreign, ...given: Foreign[]) {
    const text = given[0]?.queryChunks?.[0]?.value?.[0]
    const savepoint = `savepoint sp${this.nestedIndex}`
    const result = execute.apply(this, given)
    if (text === 'rollback' || text === `rollback to ${savepoint}`) endedDrizzle.add(this)
    if (text !== 'commit' && text !== `release ${savepoint}`) return result
    return result.finally(() => endedDrizzle.add(this))
  }
}
