import type { AdapterOptions } from '../../api/adapter/adapter.ts'
import { connect } from '../../api/adapter/from-adapter.ts'
import type { Holdfast } from '../../api/holdfast.ts'
import { checkArguments } from '../../core/validation/arguments.ts'
import { borrowedClients } from '../../store/engine/borrowed-client.ts'
import { isSyncSqlite } from '../../store/orm/drivers.ts'
import type { SqliteDatabaseLike } from '../../store/sqlite/sqlite-client.ts'
import { reopen } from './drivers.ts'
import { guardSqlite } from './guards/outside-writes.ts'
import { watchOwnTransactions } from './own-transactions.ts'

/**
 * Connects Holdfast to a connection of better-sqlite3, libsql or `node:sqlite`. Does no I/O.
 *
 * In callbacks, `tx` is another connection to the same file. Inside your own synchronous transaction, pass
 * `db` as `tx`: the call then finishes or throws before it returns.
 *
 * @throws CONFIG_INVALID if `db` is not such a connection
 * @example
 * ```ts
 * import Database from 'better-sqlite3'
 *
 * const db = new Database('shop.db')
 * const orders = holdfast(db).topic('orders', { events: { paid: Order }, key: (order) => order.id })
 * db.transaction(() => void orders.publish(db, 'paid', order)).immediate()
 * ```
 */
export function holdfast<Db extends SqliteDatabaseLike>(
  db: Db,
  options?: Omit<AdapterOptions<Db>, 'pool' | 'transaction'>,
): Holdfast<Db> {
  checkArguments(
    'holdfast',
    isSyncSqlite(db) || 'the first argument must be a connection of better-sqlite3, libsql or node:sqlite',
  )
  guardSqlite(db, db)
  watchOwnTransactions(db, 'transaction', { txOf: () => db })
  return connect<Db>(
    {
      name: 'SQLite',
      database: 'sqlite',
      root: db,
      open: reopen(db),
      lend: (client) => client as Db,
      find: (tx) => (tx === db || borrowedClients.has(tx) ? { client: tx } : undefined),
    },
    options,
  )
}
