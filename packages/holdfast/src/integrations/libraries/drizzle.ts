import type { AdapterOptions, BuiltInAdapter, Ends } from '../../api/adapter/adapter.ts'
import { connect, isPool } from '../../api/adapter/from-adapter.ts'
import { sendThrough } from '../../api/adapter/library-session.ts'
import type { Holdfast } from '../../api/holdfast.ts'
import { checkArguments } from '../../core/validation/arguments.ts'
import { borrowedClients } from '../../store/engine/borrowed-client.ts'
import { isBranchEnd } from '../../store/orm/branch-end.ts'
import { disconnectPg, isSyncSqlite, ofDriver } from '../../store/orm/drivers.ts'
import { unsupportedDriver } from '../../store/orm/link.ts'
import type { Foreign } from '../../store/orm/watch.ts'
import { controlOf, endsTransaction } from '../../store/sql/control.ts'
import { findInCallbacks } from './callback-transactions.ts'
import { guardPg, queryPglite, queryPostgresJs, reopen, requirePostgresJs4, revokePglite } from './drivers.ts'
import { watchWrites } from './outside-writes.ts'
import { endBranchOfPostgresJs, trackSavepoints } from './postgres-js-branch.ts'

const name = 'Drizzle'

interface Drizzle<Tx> {
  transaction(work: (tx: Tx) => Foreign): unknown
  readonly select: unknown
}

/**
 * Connects Holdfast to Drizzle 0.36 to 1.0, on a `pg.Pool`, postgres.js 4, PGlite or better-sqlite3. Does no
 * I/O.
 *
 * `tx` is the `tx` of `db.transaction`. On postgres.js, workers and locks need the option `pool`.
 *
 * @throws UNSUPPORTED for another driver
 * @example
 * ```ts
 * import { drizzle } from 'drizzle-orm/node-postgres'
 *
 * const hf = holdfast(drizzle(url))
 * await hf.transaction((tx) => tx.insert(orderTable).values(order))
 * ```
 */
export function holdfast<Tx>(db: Drizzle<Tx>, options?: AdapterOptions<NoInfer<Tx>>): Holdfast<Tx> {
  const { session, rollback } = (db ?? {}) as Foreign
  checkArguments(
    'holdfast',
    (typeof session?.transaction === 'function' && rollback === undefined) ||
      'the first argument must be the result of drizzle()',
  )
  const adapter = isSyncSqlite(session.client) ? onSqlite(session) : onPostgres(db, session)
  watchWrites(db, db, ['insert', 'update', 'delete', 'transaction'])
  return connect<Tx>({ ...adapter, name, root: db }, options)
}

type DriverPart = Omit<BuiltInAdapter<Foreign>, 'name' | 'root'>

function onPostgres(db: Foreign, session: Foreign): DriverPart {
  const { client } = session
  const driver = driverOf(client)
  // pg also accepts the name of a prepared statement.
  const senderOf = (tx: Foreign) =>
    driver.pool ? (statement: object) => clientOf(tx).query(statement) : sendThrough(driver, tx)
  const findOwn = findInCallbacks(name, [session, 'transaction', 'transaction'], senderOf)
  return {
    ...driver,
    clientOf,
    handleOf: clientOf,
    transaction: (work) => db.transaction(work),
    lend: driver.pool && ((lent) => lendPg(session, lent)),
    find: (tx) => (borrowedClients.has(clientOf(tx)) ? ofDriver(name, clientOf(tx)) : findOwn(tx)),
  }
}

function driverOf(
  client: Foreign,
): Required<Pick<DriverPart, 'database' | 'query'>> &
  Pick<DriverPart, 'pool' | 'libraryPool' | 'guard' | 'endBranch' | 'revoke' | 'disconnect'> {
  if (typeof client?.unsafe === 'function' && typeof client.options?.transform === 'object') {
    requirePostgresJs4(client)
    return {
      database: 'postgres',
      libraryPool: () => client,
      query: (tx, statement) => queryPostgresJs(client, clientOf(tx), statement),
      guard(tx) {
        trackSavepoints(clientOf(tx))
        return tx
      },
      endBranch: (tx) => endBranchOfPostgresJs(clientOf(tx)),
    }
  }
  if (typeof client?.execProtocol === 'function') {
    return {
      database: 'pglite',
      query: (tx, statement) => queryPglite(clientOf(tx), statement),
      revoke: (tx) => revokePglite(clientOf(tx)),
    }
  }
  if (!isPool(client) || !('totalCount' in client)) throw unsupportedDriver(name)
  return {
    database: 'postgres',
    pool: () => client,
    query: (tx, { text, values }) => clientOf(tx).query(text, values),
    guard: guardSession,
    endBranch: (tx) => void endingBranches.add(tx.session),
    disconnect: (tx) => disconnectPg(clientOf(tx)),
  }
}

/** The pooled client behind each guarded client. */
const guarded = new WeakMap<object, object>()
const endingBranches = new WeakSet<object>()

/** Changes the transaction's own session, which also protects services that find `tx` in their context. */
function guardSession(tx: Foreign, ends: Ends): unknown {
  const { client } = tx.session
  if (guarded.has(client)) return tx
  let isReleased = false
  // Drizzle sends its COMMIT and ROLLBACK through the same session.
  const isRefused = (text: string) =>
    isReleased ||
    (endingBranches.has(tx.session) && !isBranchEnd(text, { isReleased: ends.callback() })) ||
    (ends.transaction() && !endsTransaction(controlOf(text, 'postgres')))
  tx.session.client = Object.assign(guardPg(client, isRefused), {
    release(error: unknown) {
      isReleased = true
      client.release(error)
    },
  })
  guarded.set(tx.session.client, client)
  return tx
}

/**
 * Builds Drizzle's transaction on a connection of the store. Drizzle builds one only for a callback, so this
 * starts a callback that never ends, and drops Drizzle's BEGIN. If that BEGIN does not arrive here, this
 * version of Drizzle would send the application's statements elsewhere too, and it is refused.
 */
function lendPg(session: Foreign, client: object): Promise<unknown> {
  let hasBegun = false
  const copy = copyOf(session, {
    async query() {
      hasBegun = true
      return { rows: [] }
    },
  })
  return new Promise((resolve, reject) => {
    const capture = (tx: Foreign) => {
      copy.client = client
      if (!hasBegun || clientOf(tx) !== client) throw unsupportedDriver(name)
      resolve(tx)
      return new Promise(() => {})
    }
    Object.getPrototypeOf(session).transaction.call(copy, capture).catch(reject)
  })
}

function onSqlite(session: Foreign): DriverPart {
  return {
    database: 'sqlite',
    open: reopen(session.client),
    lend(client) {
      // On a lent connection, this is an empty savepoint. Drizzle's object stays usable afterwards.
      let lent: unknown
      copyOf(session, client).transaction((tx: unknown) => {
        lent = tx
      })
      if (clientOf(lent) !== client) throw unsupportedDriver(name)
      return lent
    },
    find(tx: Foreign) {
      const client = clientOf(tx)
      const isOwn = client === session.client || borrowedClients.has(client)
      return isOwn && typeof tx.rollback === 'function' ? { client } : undefined
    },
  }
}

/** The copy keeps the schema, the casing, the logger and the cache. */
function copyOf(session: Foreign, client: object): Foreign {
  return Object.assign(Object.create(Object.getPrototypeOf(session)), session, { client })
}

function clientOf(tx: Foreign): Foreign {
  const client = tx?.session?.client
  return guarded.get(client) ?? client
}
