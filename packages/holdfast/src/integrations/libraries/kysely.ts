import type { AdapterOptions } from '../../api/adapter/adapter.ts'
import { connect } from '../../api/adapter/from-adapter.ts'
import type { Holdfast } from '../../api/holdfast.ts'
import { checkArguments } from '../../core/validation/arguments.ts'
import type { Foreign } from '../../store/orm/watch.ts'
import { hiddenClient, withHiddenClient } from './hidden-client.ts'
import {
  databaseOfKysely,
  guardKysely,
  ofKysely,
  queryKysely,
  trackTransactionEnds,
} from './kysely-transaction.ts'
import { watchWrites } from './outside-writes.ts'

interface Kysely<Tx> {
  transaction(): { execute(work: (tx: Tx) => Promise<void>): Promise<unknown> }
}

const POOL_EXAMPLE = `const db = new Kysely({ dialect: new PostgresDialect({ pool }) }) // pool is a pg.Pool
const hf = holdfast(db, { pool })`

/**
 * Connects Holdfast to Kysely 0.27 to 0.29, on PostgreSQL or SQLite. Does no I/O.
 *
 * `tx` is a `Transaction` with your plugins. On PostgreSQL, workers and locks need the option `pool`.
 *
 * @throws UNSUPPORTED for another database
 * @example
 * ```ts
 * import { Kysely, PostgresDialect } from 'kysely'
 *
 * const db = new Kysely<{ orders: Order }>({ dialect: new PostgresDialect({ pool }) })
 * const hf = holdfast(db, { pool })
 * await hf.transaction((tx) => tx.insertInto('orders').values(order).execute())
 * ```
 */
export function holdfast<Tx>(db: Kysely<Tx>, options?: AdapterOptions<NoInfer<Tx>>): Holdfast<Tx> {
  const root: Foreign = db
  checkArguments(
    'holdfast',
    (typeof root?.getExecutor === 'function' && !root.isTransaction) || 'the first argument must be a Kysely',
  )
  const { adapter } = root.getExecutor()
  const database = databaseOfKysely(root)
  trackTransactionEnds(root)
  watchWrites(root, root, ['insertInto', 'updateTable', 'deleteFrom', 'mergeInto', 'transaction'])
  return connect<Tx>(
    {
      name: 'Kysely',
      database,
      root,
      transaction: (work) => withHiddenClient(options?.pool, work, (run) => db.transaction().execute(run)),
      clientOf: hiddenClient,
      query: queryKysely,
      guard: guardKysely,
      find: (tx: Foreign) => (tx.getExecutor?.().adapter === adapter ? ofKysely(tx) : undefined),
      poolExample: POOL_EXAMPLE,
    },
    options,
  )
}
