import type { AdapterOptions } from '../../api/adapter/adapter.ts'
import { connect, poolWithSize } from '../../api/adapter/from-adapter.ts'
import type { Holdfast } from '../../api/holdfast.ts'
import { checkArguments } from '../../core/validation/arguments.ts'
import { ofDriver } from '../../store/orm/drivers.ts'
import { type DetectedTransaction, noTransaction, unsupportedDriver } from '../../store/orm/link.ts'
import { type Foreign, watch } from '../../store/orm/watch.ts'
import { isNew, noteWrite } from './outside-writes.ts'

const name = 'Sequelize'
const WRITE = /^(?:INSERT|UPSERT|(?:BULK)?(?:UPDATE|DELETE))$/

/** TypeScript infers `Tx` from the last overload of `transaction`, which has no callback. */
interface Sequelize<Tx> {
  transaction(): Promise<Tx>
  getDialect(): string
}

/**
 * Connects Holdfast to Sequelize 6 on PostgreSQL. Does no I/O.
 *
 * `tx` is a `Transaction`: pass it as the option `transaction` of each call. Workers and locks need the
 * option `pool`.
 *
 * @throws UNSUPPORTED for another database
 * @example
 * ```ts
 * const hf = holdfast(sequelize, { pool })
 * await hf.transaction((transaction) => OrderModel.create(order, { transaction }))
 * ```
 */
export function holdfast<Tx>(sequelize: Sequelize<Tx>, options?: AdapterOptions<NoInfer<Tx>>): Holdfast<Tx> {
  const root: Foreign = sequelize
  checkArguments(
    'holdfast',
    typeof root?.getDialect === 'function' || 'the first argument must be a Sequelize',
  )
  if (root.getDialect() !== 'postgres' || root.constructor.version?.startsWith('6.') !== true)
    throw unsupportedDriver(name)
  if (isNew(root)) {
    root.addHook('beforeQuery', ({ transaction, type }: Foreign) => {
      if (!transaction && WRITE.test(type)) noteWrite(root)
    })
  }
  return connect<Tx>(
    {
      name,
      database: 'postgres',
      clientOf: (tx: Foreign) => tx.connection,
      handleOf: (tx) => tx,
      root,
      libraryPool: () => poolWithSize(root, root.connectionManager.config.pool.max),
      transaction: (work) => root.transaction(work),
      async query(transaction, { text, values }) {
        // With `bind`, Sequelize would also rewrite the `$$` of a function body.
        const bind = values.length > 0 ? values : undefined
        const [rows, result] = await root.query(text, { transaction, bind, type: 'RAW' })
        return { rows, rowCount: typeof result === 'number' ? result : (result?.rowCount ?? rows.length) }
      },
      find: (tx: Foreign) => (tx.sequelize === root ? ofTransaction(tx) : undefined),
    },
    options,
  )
}

function ofTransaction({ id, connection, finished, parent }: Foreign): DetectedTransaction {
  if (connection === undefined) throw noTransaction(name)
  // Sequelize marks a transaction as finished even while Holdfast is delaying its COMMIT (see gate.ts).
  if (finished && !(connection.uuid === id && watch(connection, 'query', 'postgres').gate.isHolding))
    throw noTransaction(name)
  return parent ? ofTransaction(parent) : ofDriver(name, connection)
}
