import type { DataSource, EntityManager } from 'typeorm'
import type { AdapterOptions, BuiltInAdapter, Ends } from '../../api/adapter/adapter.ts'
import { connect } from '../../api/adapter/from-adapter.ts'
import type { Holdfast } from '../../api/holdfast.ts'
import { checkArguments } from '../../core/validation/arguments.ts'
import { borrowedClients } from '../../store/engine/borrowed-client.ts'
import type { SendToDriver } from '../../store/engine/engine.ts'
import { disconnectPg, ofDriver, sendToSqlite } from '../../store/orm/drivers.ts'
import { transactionEndedError } from '../../store/orm/gate.ts'
import { type DetectedTransaction, noTransaction, unsupportedDriver } from '../../store/orm/link.ts'
import { type Foreign, watch } from '../../store/orm/watch.ts'
import { reopen } from './drivers.ts'
import { watchWrites } from './outside-writes.ts'

const name = 'TypeORM'
/** Repositories write through these methods of the root's entity manager. */
const WRITES = [
  'save',
  'insert',
  'update',
  'upsert',
  'delete',
  'remove',
  'softDelete',
  'softRemove',
  'increment',
  'decrement',
]

/**
 * Connects Holdfast to TypeORM 0.3.22 to 1, on pg or better-sqlite3. Does no I/O.
 *
 * `tx` is the `EntityManager` of a transaction. You can call this before `dataSource.initialize()`.
 *
 * @throws UNSUPPORTED for another driver
 * @example
 * ```ts
 * const hf = holdfast(dataSource)
 * await hf.transaction((tx) => tx.save('orders', order))
 * ```
 */
export function holdfast(
  source: DataSource,
  options?: AdapterOptions<EntityManager>,
): Holdfast<EntityManager> {
  checkArguments(
    'holdfast',
    typeof source?.createQueryRunner === 'function' || 'the first argument must be a DataSource',
  )
  const { type } = source.options
  if (type !== 'postgres' && type !== 'better-sqlite3') throw unsupportedDriver(name)
  const root: Foreign = source
  watchWrites(root, source.manager, WRITES)
  const onDriver: Partial<BuiltInAdapter<EntityManager>> =
    type === 'postgres'
      ? {
          pool: () => root.driver.master,
          disconnect: (tx: Foreign) => disconnectPg(tx.queryRunner.databaseConnection),
        }
      : { open: () => reopen(root.driver.databaseConnection)(), lend: (client) => lendSqlite(root, client) }
  return connect<EntityManager>(
    {
      ...onDriver,
      name,
      database: type === 'postgres' ? type : 'sqlite',
      root,
      transaction: (work) => source.transaction(work),
      guard: (tx, ends) => guardManager(source, tx, ends),
      abandonNested,
      clientOf: (tx: Foreign) => tx.queryRunner?.databaseConnection,
      async query(tx, { text, values }) {
        const { records = [], affected } = await (tx as Foreign).queryRunner.query(text, values, true)
        return { rows: records, rowCount: affected ?? records.length }
      },
      find(tx: Foreign) {
        const runner = tx.queryRunner ?? tx
        return (runner.dataSource ?? runner.connection) === source ? ofRunner(runner) : undefined
      },
    },
    options,
  )
}

/**
 * Returns an entity manager on a stand-in for the query runner. The runner itself stays usable after its
 * transaction: for subscribers, until the application releases it, and on SQLite for the whole process.
 */
function guardManager(source: DataSource, tx: Foreign, ends: Ends): EntityManager {
  const runner = tx.queryRunner ?? tx
  depths.set(runner, runner.transactionDepth)
  let manager: EntityManager | undefined
  const standIn = new Proxy(runner, {
    get(_, key) {
      if (key === 'manager') return manager
      if (!ends.callback()) return runner[key]
      if (key === 'isReleased') return true
      return STATEMENTS.has(key) ? () => Promise.reject(transactionEndedError()) : runner[key]
    },
    // A new entity manager registers itself with its runner, and a late nested transaction would change the depth.
    set: (_, key, value) => key === 'manager' || ends.callback() || Reflect.set(runner, key, value),
  })
  manager = source.createEntityManager(standIn)
  return manager
}

/** The depth of each runner when its callback began. */
const depths = new WeakMap<object, number>()

/** TypeORM always ends the innermost transaction. The outer one would return to the pool while it is still open. */
function abandonNested(tx: Foreign): void {
  const runner = tx.queryRunner ?? tx
  runner.transactionDepth = Math.min(runner.transactionDepth, depths.get(runner) ?? Infinity)
  depths.delete(runner)
}

const STATEMENTS: ReadonlySet<unknown> = new Set([
  'query',
  'stream',
  'startTransaction',
  'commitTransaction',
  'rollbackTransaction',
])

function ofRunner(runner: Foreign): DetectedTransaction {
  if (!runner.isTransactionActive || runner.isReleased) throw noTransaction(name)
  if (runner.driver.options.type === 'postgres') return ofDriver(name, runner.databaseConnection)
  const client = runner.driver.databaseConnection
  if (borrowedClients.has(client)) return { client }
  const { gate } = watch(runner, 'query', 'sqlite')
  const send: SendToDriver = (statement) => sendToSqlite(client, statement)
  return { link: () => ({ library: name, gate, send }) }
}

/**
 * On SQLite, TypeORM has one query runner for the whole process. A callback gets its own, because other
 * requests would otherwise write in the callback's transaction.
 */
function lendSqlite(source: Foreign, client: object): EntityManager {
  const driver = Object.assign(Object.create(source.driver), {
    databaseConnection: client,
    queryRunner: undefined,
  })
  const runner = driver.createQueryRunner('master')
  if (runner.driver !== driver) throw unsupportedDriver(name)
  const manager = source.createEntityManager(runner)
  Object.assign(runner, { manager, isTransactionActive: true, transactionDepth: 1 })
  return manager
}
