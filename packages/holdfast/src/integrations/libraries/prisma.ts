import type { AdapterOptions, BuiltInAdapter } from '../../api/adapter/adapter.ts'
import { connect, poolWithSize } from '../../api/adapter/from-adapter.ts'
import type { Holdfast } from '../../api/holdfast.ts'
import { checkArguments } from '../../core/validation/arguments.ts'
import type { SizedPool } from '../../store/engine/engine.ts'
import { requireTested, unsupported } from '../../store/orm/members.ts'
import { releaseLostConnections } from './drivers.ts'
import { hiddenClient, withHiddenClient } from './hidden-client.ts'
import {
  endBranchOfPrisma,
  identified,
  ofPrisma,
  type PrismaHandle,
  prismaOf,
  queryPrisma,
} from './prisma-transaction.ts'

type TransactionOf<Client> = Client extends {
  $transaction(work: (tx: infer Tx) => never, options?: never): unknown
}
  ? Tx
  : never

interface PrismaRoot extends PrismaHandle {
  /** Private. Without it, the option `pool` gives the size of the pool. */
  readonly _engineConfig?: { readonly adapter?: PrismaPg }
  $transaction(work: (tx: PrismaHandle) => Promise<void>, options: object): Promise<unknown>
}

interface PrismaPg {
  readonly externalPool?: SizedPool | null
  readonly config?: { readonly max?: number }
}

const DATABASES: Readonly<Record<string, 'postgres' | 'sqlite'>> = {
  postgresql: 'postgres',
  postgres: 'postgres',
  sqlite: 'sqlite',
}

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
 * @throws UNSUPPORTED for another database, or an untested version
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
  requireTested('Prisma')
  checkArguments(
    'holdfast',
    typeof Object(prisma).$connect === 'function' || 'the first argument must be a PrismaClient',
  )
  const root = prismaOf(prisma) as PrismaRoot
  const database = DATABASES[root._activeProvider]
  if (database === undefined) throw unsupported('Prisma')
  releaseLostConnections(options?.pool)
  const adapter: BuiltInAdapter<PrismaHandle> = {
    name: 'Prisma',
    database,
    root,
    libraryPool: () => poolOf(root._engineConfig?.adapter),
    transaction: (work, { timeoutMs }) =>
      withHiddenClient(options?.pool, work, (run) =>
        root.$transaction(async (tx) => run(identified(tx)), {
          timeout: Math.min(timeoutMs + MARGIN_MS, MAX_TIMEOUT_MS),
          maxWait: timeoutMs,
        }),
      ),
    clientOf: hiddenClient,
    query: queryPrisma,
    hidesSql: true,
    writesUtc: true,
    endBranch: endBranchOfPrisma,
    find: (tx: Partial<PrismaHandle>) =>
      tx._engine === root._engine ? ofPrisma(tx as PrismaHandle, database) : undefined,
    poolExample: POOL_EXAMPLE,
  }
  return connect(adapter as BuiltInAdapter<unknown> as BuiltInAdapter<TransactionOf<Client>>, options)
}

/** `PrismaPg` takes a `pg.Pool`, or the options from which it creates one. */
function poolOf(adapter: PrismaPg | undefined): SizedPool | undefined {
  return adapter?.externalPool ?? (adapter?.config && poolWithSize(adapter, adapter.config.max ?? 10))
}
