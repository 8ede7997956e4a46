import type { AdapterOptions } from '../../api/adapter/adapter.ts'
import { connect, poolWithSize } from '../../api/adapter/from-adapter.ts'
import type { Holdfast } from '../../api/holdfast.ts'
import { checkArguments } from '../../core/validation/arguments.ts'
import { noTransaction, unsupportedDriver } from '../../store/orm/link.ts'
import type { Foreign } from '../../store/orm/watch.ts'
import { releaseLostConnections } from './drivers.ts'
import { hiddenClient, withHiddenClient } from './hidden-client.ts'
import { ofKnex, queryKnex } from './knex-transaction.ts'
import { guardKysely, ofKysely, queryKysely } from './kysely-transaction.ts'

const name = 'MikroORM'

/**
 * Connects Holdfast to MikroORM 6.4 to 7, on PostgreSQL or better-sqlite3. Does no I/O.
 *
 * `tx` is a forked `EntityManager`, which Holdfast flushes after each callback. Call `tx.flush()` yourself if
 * the result needs generated ids. On PostgreSQL, workers and locks need the option `pool`.
 *
 * @throws UNSUPPORTED for another database
 * @example
 * ```ts
 * const hf = holdfast(orm, { pool })
 * await hf.transaction((em) => reserveWith(em, order))
 * ```
 */
export function holdfast<Em extends { transactional: unknown }>(
  orm: { readonly em: Em },
  options?: AdapterOptions<NoInfer<Em>>,
): Holdfast<Em> {
  const root: Foreign = orm?.em
  checkArguments(
    'holdfast',
    typeof root?.transactional === 'function' || 'the first argument must be a MikroORM',
  )
  const driver = root.getDriver()
  const database = databaseOf(driver)
  return connect<Foreign>(
    {
      name,
      database,
      root,
      libraryPool: () => poolWithSize(driver, poolSizeOf(root.config)),
      async transaction(work) {
        const pool = database === 'postgres' && (await root.getConnection().getNativeClient?.())
        releaseLostConnections(pool)
        return withHiddenClient(pool, work, (run) =>
          root.fork({ disableContextResolution: true }).transactional(run),
        )
      },
      clientOf: (em) =>
        isKysely(contextOf(em)) ? hiddenClient(em) : contextOf(em).client.acquireConnection(),
      query(em, statement) {
        const trx = contextOf(em)
        return isKysely(trx) ? queryKysely(trx, statement) : queryKnex(trx, statement)
      },
      handleOf: (em) => (isKysely(contextOf(em)) ? undefined : contextOf(em)),
      flush: (em) => em.flush(),
      guard(em, ends) {
        if (isKysely(contextOf(em))) guardKysely(contextOf(em), ends)
        return em
      },
      find(em: Foreign) {
        if (em.getDriver?.() !== driver) return undefined
        const trx = contextOf(em)
        return isKysely(trx) ? ofKysely(trx) : ofKnex(trx)
      },
    },
    options,
  )
}

/** The driver's options go to Knex (MikroORM 6) or to pg (MikroORM 7). Both open ten connections by default. */
function poolSizeOf(config: Foreign): number {
  const ofDriver = config.get('driverOptions')
  return ofDriver?.pool?.max ?? ofDriver?.max ?? config.get('pool')?.max ?? 10
}

function databaseOf(driver: object): 'postgres' | 'sqlite' {
  for (let kind = Object.getPrototypeOf(driver); kind !== null; kind = Object.getPrototypeOf(kind)) {
    if (kind.constructor.name === 'PostgreSqlDriver') return 'postgres'
    if (/^(?:Better)?SqliteDriver$/.test(kind.constructor.name)) return 'sqlite'
  }
  throw unsupportedDriver(name)
}

/** Returns the transaction of Knex (MikroORM 6) or of Kysely (MikroORM 7). */
function contextOf(em: Foreign): Foreign {
  const trx = em.getTransactionContext()
  if (trx === undefined) throw noTransaction(name)
  return trx
}

function isKysely(trx: Foreign): boolean {
  return typeof trx?.getExecutor === 'function'
}
