import type { AdapterResult, AdapterStatement, Ends } from '../../api/adapter/adapter.ts'
import { deferred } from '../../core/time/deferred.ts'
import { transactionEndedError } from '../../store/orm/gate.ts'
import {
  type DetectedTransaction,
  type LibraryLink,
  noTransaction,
  unsupportedDriver,
} from '../../store/orm/link.ts'
import { type Foreign, watch } from '../../store/orm/watch.ts'
import type { DialectName } from '../../store/sql/dialect.ts'

const library = 'Kysely'

interface KyselyLink extends LibraryLink {
  /** A copy of `gate.ends` from when the link was created. If they differ, the transaction has ended. */
  readonly ends: number
}

const links = new WeakMap<object, KyselyLink | Promise<KyselyLink>>()
const ended = new WeakSet<object>()
const classes = new WeakSet<object>()

export function databaseOfKysely(db: Foreign): 'postgres' | 'sqlite' {
  const { adapter } = db.getExecutor()
  if (!adapter.supportsReturning) throw unsupportedDriver(library)
  return adapter.supportsTransactionalDdl && !/sqlite/i.test(adapter.constructor.name) ? 'postgres' : 'sqlite'
}

/** Bypasses Kysely's plugins, because they may rename the columns that Holdfast reads. */
export async function queryKysely(trx: Foreign, { text, values }: AdapterStatement): Promise<AdapterResult> {
  return resultOf(await trx.withoutPlugins().executeQuery(compiled(text, values)))
}

function compiled(sql: string, parameters: readonly unknown[]): object {
  const query = { kind: 'RawNode', sqlFragments: [sql], parameters: [] }
  return { sql, parameters, query, queryId: { queryId: 'holdfast' } }
}

function resultOf({ rows = [], numAffectedRows }: Foreign): AdapterResult {
  return { rows, rowCount: Number(numAffectedRows ?? rows.length) }
}

export function guardKysely(trx: Foreign, ends: Ends): Foreign {
  const executor = trx.getExecutor()
  // In newer Kysely versions, the executor itself rejects statements after the transaction has ended.
  if (executor.constructor.name === 'DefaultQueryExecutor') guardExecutor(executor, ends)
  if (typeof trx.savepoint === 'function') guardSavepoints(trx, ends)
  return trx
}

/** A savepoint of a controlled transaction, as MikroORM uses it, does not notice the end of that transaction. */
function guardSavepoints(trx: Foreign, ends: Ends): void {
  trx.savepoint = (name: string) => ({
    async execute() {
      if (ends.transaction()) throw transactionEndedError()
      const nested = await Object.getPrototypeOf(trx).savepoint.call(trx, name).execute()
      const executor = guardExecutor(nested.getExecutor(), ends)
      // This executor is a wrapper, whose queries do not pass its own `provideConnection`.
      const { executeQuery } = executor
      executor.executeQuery = (...given: unknown[]) =>
        ends.transaction() ? Promise.reject(transactionEndedError()) : executeQuery.apply(executor, given)
      guardSavepoints(nested, ends)
      return nested
    },
  })
}

function guardExecutor(executor: Foreign, ends: Ends): Foreign {
  const original = Object.getPrototypeOf(executor)
  // A statement may wait for the connection, so the check comes when it is the statement's turn.
  executor.provideConnection = (use: (connection: unknown) => unknown) =>
    original.provideConnection.call(executor, (connection: unknown) =>
      ends.transaction() ? Promise.reject(transactionEndedError()) : use(connection),
    )
  // `tx.withSchema(…)` and its siblings copy the executor.
  for (const method of ['withPlugin', 'withPlugins', 'withPluginAtFront', 'withoutPlugins'])
    executor[method] = (...given: unknown[]) => guardExecutor(original[method].apply(executor, given), ends)
  return executor
}

export function ofKysely(trx: Foreign): DetectedTransaction {
  if (!trx.isTransaction || trx.isCommitted || trx.isRolledBack || ended.has(trx))
    throw noTransaction(library)
  const dialect = databaseOfKysely(trx)
  trackTransactionEnds(trx)
  return {
    link() {
      const link = links.get(trx) ?? requestLink(trx, dialect)
      if (link instanceof Promise || link.ends === link.gate.ends) return link
      throw noTransaction(library)
    },
  }
}

/** Kysely provides the connection synchronously, unless one of the application's statements is running. */
function requestLink(trx: Foreign, dialect: DialectName): KyselyLink | Promise<KyselyLink> {
  const late = deferred<KyselyLink>()
  links.set(trx, late.promise)
  // Newer Kysely versions delay COMMIT while this callback runs, so a pending `publish` can still join.
  async function arrive(connection: Foreign): Promise<void> {
    const link = linkTo(connection, dialect)
    links.set(trx, link)
    late.resolve(link)
  }
  try {
    trx
      .getExecutor()
      .provideConnection(arrive)
      .catch(() => late.reject(noTransaction(library)))
  } catch {
    ended.add(trx)
    throw noTransaction(library)
  }
  return links.get(trx) ?? late.promise
}

function linkTo(connection: Foreign, dialect: DialectName): KyselyLink {
  const { gate, direct } = watch(connection, 'executeQuery', dialect)
  return {
    library,
    gate,
    ends: gate.ends,
    isUncertain: dialect === 'postgres',
    send: async ({ text, values }) => resultOf(await direct(compiled(text, values))),
  }
}

/**
 * Patches Kysely to record when a transaction ends, and to delay COMMIT until `requestLink` has its
 * connection. Older versions do not do this themselves.
 */
export function trackTransactionEnds(example: Foreign): void {
  let kysely = Object.getPrototypeOf(example)
  while (Object.getPrototypeOf(kysely).getExecutor !== undefined) kysely = Object.getPrototypeOf(kysely)
  if (classes.has(kysely)) return
  classes.add(kysely)
  const builder = Object.getPrototypeOf(kysely.transaction.call(example))
  const { execute } = builder
  builder.execute = async function (this: unknown, work: (trx: object) => unknown) {
    let opened: object | undefined
    try {
      return await execute.call(this, async (trx: object) => {
        opened = trx
        try {
          return await work(trx)
        } finally {
          const link = links.get(trx)
          if (link instanceof Promise) await link.catch(() => {}) // other users of `link` report the error
        }
      })
    } finally {
      if (opened !== undefined) ended.add(opened)
    }
  }
}
