import type { AdapterOptions } from '../../api/adapter/adapter.ts'
import { connect } from '../../api/adapter/from-adapter.ts'
import { sendThrough } from '../../api/adapter/send-through.ts'
import type { Holdfast } from '../../api/holdfast.ts'
import { checkArguments, hasMethods } from '../../core/validation/arguments.ts'
import { requireTested } from '../../store/orm/members.ts'
import { findInCallbacks } from './callback-transactions.ts'
import { queryPglite, revokePglite } from './drivers.ts'
import { guardPglite } from './guards/outside-writes.ts'
import { watchOwnTransactions } from './own-transactions.ts'

interface Pglite<Tx> {
  transaction(work: (tx: Tx) => Promise<void>): Promise<unknown>
  exec(text: string): Promise<unknown>
}

/**
 * Connects Holdfast to PGlite, which runs PostgreSQL inside the process. Does no I/O.
 *
 * PGlite has one session, so transactions run one at a time. Inside a callback, use only `tx`: a read
 * on `db` would wait for the callback until it times out.
 *
 * @throws CONFIG_INVALID if `db` is not a PGlite
 * @example
 * ```ts
 * import { PGlite } from '@electric-sql/pglite'
 *
 * const hf = holdfast(new PGlite())
 * await hf.migrate()
 * ```
 */
export function holdfast<Tx>(
  db: Pglite<Tx>,
  options?: Omit<AdapterOptions<NoInfer<Tx>>, 'pool'>,
): Holdfast<Tx> {
  requireTested('PGlite')
  checkArguments('holdfast', hasMethods('the first argument', db, 'a PGlite', 'transaction', 'exec', 'sql'))
  const name = 'PGlite'
  const driver = { database: 'pglite', query: queryPglite } as const
  const find = findInCallbacks(
    name,
    [db, 'transaction'],
    (tx) => sendThrough(driver, tx),
    () => false,
  )
  guardPglite(db, db)
  watchOwnTransactions(db, 'transaction')
  return connect<Tx>(
    {
      ...driver,
      name,
      root: db,
      handleOf: (tx) => tx,
      hidesSql: true,
      transaction: (work) => db.transaction(work),
      revoke: revokePglite,
      find,
    },
    options,
  )
}
