/**
 * Prisma 8 shares no code with earlier versions. It sends plain SQL on the clients of a `pg.Pool`, so Holdfast
 * sends its own statements straight to the client of a transaction, and guards that client as it does for `pg`.
 */
import type { AdapterOptions, BuiltInAdapter } from '../../api/adapter/adapter.ts'
import { connect } from '../../api/adapter/from-adapter.ts'
import { READ_MARK } from '../../api/adapter/server-link.ts'
import type { Holdfast } from '../../api/holdfast.ts'
import { membersOf, requireTested, unsupported } from '../../store/orm/members.ts'
import { isPgPool, watchPgPool } from './drivers.ts'
import { guardPgPool } from './guards/pg-writes.ts'
import { guardPrisma8 } from './guards/prisma-8-writes.ts'
import { watchBegins } from './hidden-client.ts'
import { watchOwnTransactions } from './own-transactions.ts'
import { needsSharedPool, type Prisma8, trackTransactions } from './prisma-8-transaction.ts'

export function isPrisma8(client: unknown): boolean {
  const { runtime, contract } = Object(client)
  return typeof runtime === 'function' && contract !== undefined
}

export function connectPrisma8<Tx>(client: unknown, options: AdapterOptions<Tx> | undefined): Holdfast<Tx> {
  requireTested('Prisma 8')
  const db = membersOf<Prisma8>('Prisma 8', client, {
    contract: 'object',
    runtime: 'function',
    transaction: 'function',
  })
  if (db.contract.target !== 'postgres') throw unsupported('Prisma 8')
  const pool = options?.pool
  if (!isPgPool(pool)) throw needsSharedPool()
  watchBegins(pool)
  guardPgPool(db, pool)
  const transactions = trackTransactions(db, pool)
  // This must come second, so that `find` knows the transaction when its fences begin and are checked.
  watchOwnTransactions(db, 'transaction')
  const of = (tx: object) => transactions.get(tx) ?? unknownTransaction()
  const adapter: BuiltInAdapter<object> = {
    name: 'Prisma 8',
    database: 'postgres',
    root: db,
    watchPool: () => watchPgPool(pool),
    transaction: (work) =>
      db.transaction((tx) => {
        guardPrisma8(db)
        return work(tx)
      }),
    clientOf: (tx) => of(tx).client,
    // Holdfast may check that the connection is alive at any time, even during a nested transaction.
    query: (tx, statement) =>
      statement.text === READ_MARK ? of(tx).client.query(statement) : of(tx).query(statement),
    // Prisma would refuse to commit too, but with an error that leaves the outcome open.
    flush: async (tx) => of(tx).assertInnermost(),
    writesUtc: true,
    ambiguousDateTypes: ['date', 'timestamp'],
    find: (tx) => transactions.get(tx)?.detect(),
  }
  return connect(adapter as BuiltInAdapter<unknown> as BuiltInAdapter<Tx>, options)
}

function unknownTransaction(): never {
  throw unsupported('Prisma 8', 'db.transaction has been replaced')
}
