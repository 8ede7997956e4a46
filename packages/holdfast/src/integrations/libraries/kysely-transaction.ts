import type { AdapterResult, AdapterStatement } from '../../api/adapter/adapter.ts'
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

export function revokeKysely(trx: Foreign): void {
  const executor = trx.getExecutor()
  // In newer Kysely versions, the executor itself rejects statements after the transaction has ended.
  if (executor.constructor.name === 'DefaultQueryExecutor')
    executor.provideConnection = () => Promise.reject(transactionEndedError())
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
