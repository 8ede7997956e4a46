import { deferred } from '../../core/time/deferred.ts'
import type { DialectName } from '../sql/dialect.ts'
import { transactionEndedError } from './gate.ts'
import { type DetectedTransaction, type LibraryLink, noTransaction, unsupportedDriver } from './link.ts'
import { type Foreign, watch } from './watch.ts'

const library = 'Kysely'

interface KyselyLink extends LibraryLink {
  /** A copy of `gate.ends` from when the link was created. If they differ, the transaction has ended. */
  readonly ends: number
}

const links = new WeakMap<object, KyselyLink | Promise<KyselyLink>>()
const ended = new WeakSet<object>()
const classes = new WeakSet<object>()

export function ofKysely(trx: Foreign): DetectedTransaction {
  if (!trx.isTransaction || ended.has(trx)) throw noTransaction(library)
  const executor = trx.getExecutor()
  const { adapter } = executor
  if (!adapter.supportsReturning) throw unsupportedDriver(library)
  const dialect =
    adapter.supportsTransactionalDdl && !/sqlite/i.test(adapter.constructor.name) ? 'postgres' : 'sqlite'
  // In newer Kysely versions, the executor itself rejects statements after the transaction has ended.
  const isUnguarded = executor.constructor.name === 'DefaultQueryExecutor'
  trackTransactionEnds(trx)
  return {
    dialect,
    link() {
      const link = links.get(trx) ?? requestLink(trx, dialect)
      if (link instanceof Promise || link.ends === link.gate.ends) return link
      throw noTransaction(library)
    },
    revoke() {
      if (isUnguarded) executor.provideConnection = () => Promise.reject(transactionEndedError())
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
    // Bypass Kysely's plugins, because they may rename the columns that Holdfast reads.
    async send({ text, values }) {
      const query = { kind: 'RawNode', sqlFragments: [text], parameters: [] }
      const { rows = [], numAffectedRows } = await direct({
        sql: text,
        parameters: values,
        query,
        queryId: { queryId: 'holdfast' },
      })
      return { rows, rowCount: Number(numAffectedRows ?? rows.length) }
    },
  }
}

/**
 * Patches Kysely to record when a transaction ends, and to delay COMMIT until `requestLink` has its
 * connection. Older versions do not do this themselves.
 */
function trackTransactionEnds(example: Foreign): void {
  const kysely = Object.getPrototypeOf(Object.getPrototypeOf(example))
  if (classes.has(kysely) || !Object.hasOwn(kysely, 'getExecutor')) return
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
