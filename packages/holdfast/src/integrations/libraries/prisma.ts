import type { AdapterOptions } from '../../api/adapter/adapter.ts'
import { connect, poolWithSize } from '../../api/adapter/from-adapter.ts'
import type { Holdfast } from '../../api/holdfast.ts'
import { checkArguments } from '../../core/validation/arguments.ts'
import type { SizedPool } from '../../store/engine/engine.ts'
import { unsupportedDriver } from '../../store/orm/link.ts'
import type { Foreign } from '../../store/orm/watch.ts'
import { releaseLostConnections } from './drivers.ts'
import { hiddenClient, withHiddenClient } from './hidden-client.ts'
import { endBranchOfPrisma, ofPrisma, queryPrisma } from './prisma-transaction.ts'

type TransactionOf<Client> = Client extends {
  $transaction(work: (tx: infer Tx) => Foreign, options?: Foreign): Foreign
}
  ? Tx
  : never

/** Holdfast's time limit must end the transaction before Prisma's does. */
const MARGIN_MS = 5_000
/** A longer delay would overflow Prisma's timer. */
const MAX_TIMEOUT_MS = 2 ** 31 - 1

const POOL_EXAMPLE = `const prisma = new PrismaClient({ adapter: new PrismaPg(pool) }) // pool is a pg.Pool
const hf = holdfast(prisma, { pool })`

/**
 * Connects Holdfast to Prisma 6.16 to 7, with the driver adapter for pg or better-sqlite3. Does no I/O.
 *
 * `tx` is the `tx` of `prisma.$transaction`, with the time limit of Holdfast instead of five seconds. On
 * PostgreSQL, workers and locks need the option `pool`.
 *
 * @throws UNSUPPORTED for another database
 * @example
 * ```ts
 * const hf = holdfast(prisma, { pool }) // the pool that you passed to PrismaPg
 * await hf.transaction((tx) => reserveWith(tx, order))
 * ```
 */
export function holdfast<Client extends { $transaction: unknown; $queryRawUnsafe: unknown }>(
  prisma: Client,
  options?: AdapterOptions<TransactionOf<NoInfer<Client>>>,
): Holdfast<TransactionOf<Client>> {
  const root: Foreign = prisma
  checkArguments(
    'holdfast',
    typeof root?.$connect === 'function' || 'the first argument must be a PrismaClient',
  )
  const database = ({ postgresql: 'postgres', postgres: 'postgres', sqlite: 'sqlite' } as const)[
    root._activeProvider as 'sqlite'
  ]
  if (database === undefined || typeof root._engine?.transaction !== 'function')
    throw unsupportedDriver('Prisma')
  releaseLostConnections(options?.pool)
  return connect<TransactionOf<Client>>(
    {
      name: 'Prisma',
      database,
      root,
      libraryPool: () => poolOf(root._engineConfig?.adapter),
      transaction: (work, { timeoutMs }) =>
        withHiddenClient(options?.pool, work, (run) =>
          root.$transaction(run, {
            timeout: Math.min(timeoutMs + MARGIN_MS, MAX_TIMEOUT_MS),
            maxWait: timeoutMs,
          }),
        ),
      clientOf: hiddenClient,
      query: queryPrisma,
      hidesSql: true,
      endBranch: endBranchOfPrisma,
      find: (tx: Foreign) => (tx._engine === root._engine ? ofPrisma(tx, database) : undefined),
      poolExample: POOL_EXAMPLE,
    },
    options,
  )
}

/** `PrismaPg` takes a `pg.Pool`, or the options from which it creates one. */
function poolOf(adapter: Foreign): SizedPool | undefined {
  return adapter?.externalPool ?? (adapter?.config && poolWithSize(adapter, adapter.config.max ?? 10))
}
