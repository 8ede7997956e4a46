import * as v from 'valibot'
import { unref } from '../../core/time/host-timers.ts'
import { checkArguments, hasMethods, isCount } from '../../core/validation/arguments.ts'
import { type EntriesOf, functionOf, valueThat } from '../../core/validation/option-schemas.ts'
import { INTERNALS } from '../../core/validation/private-keys.ts'
import type { SizedPool } from '../../store/engine/engine.ts'
import { storeOfRoot } from '../../store/orm/engine-of.ts'
import { CommitGate } from '../../store/orm/gate.ts'
import type { DetectedTransaction } from '../../store/orm/link.ts'
import {
  assembleHoldfast,
  type Holdfast,
  HoldfastOptions,
  NEEDS_SCHEMAS,
  resolveHoldfastOptions,
} from '../holdfast.ts'
import type { Adapter, AdapterOptions, BuiltInAdapter } from './adapter.ts'
import { AdapterEngine } from './adapter-engine.ts'
import { sendThrough } from './send-through.ts'

/** Holdfast cannot see the COMMIT of an unknown library, so it wakes its workers after this delay. */
const WAKE_DELAY_MS = 20

/**
 * Connects Holdfast to a database library that has no entry point of its own. Does no I/O.
 *
 * In a transaction that the application opens itself, every Holdfast call must be awaited: Holdfast cannot
 * delay that COMMIT. In `hf.transaction` and all other callbacks, it waits for calls that were not awaited.
 *
 * Holdfast adds retries, timeouts, the isolation level and the check before COMMIT. The adapter's
 * `transaction` must pass a new object for each transaction. On `postgres`, workers and locks need the `pool`
 * option, and the adapter must set `maxConnections` if the library's pool is smaller than that one.
 *
 * Await every statement on a custom adapter's `tx`, because Holdfast cannot see them. One that fails just
 * before COMMIT rolls the transaction back unnoticed. In a two-phase commit, one that follows PREPARE
 * TRANSACTION commits by itself.
 *
 * To test an adapter, add it to `test/integrations/libraries/libraries.ts` in a checkout, next to `custom`.
 *
 * @throws CONFIG_INVALID
 * @example
 * ```ts
 * import type { AdapterOptions } from 'holdfast/adapter'
 *
 * export const holdfast = (db: Db, options?: AdapterOptions<Tx>) => fromAdapter(adapterOf(db), options)
 * ```
 */
export function fromAdapter<Tx>(adapter: Adapter<Tx>, options?: AdapterOptions<NoInfer<Tx>>): Holdfast<Tx> {
  checkArguments(
    'fromAdapter',
    hasMethods('adapter', adapter, 'an adapter', 'transaction', 'query', 'isTransaction'),
    ['postgres', 'pglite', 'sqlite'].includes(adapter?.database) ||
      'adapter.database must be "postgres", "pglite" or "sqlite"',
    adapter?.maxConnections === undefined ||
      isCount('adapter.maxConnections', adapter.maxConnections, 1, 100_000),
  )
  const { name, database } = adapter
  const find = (tx: object): DetectedTransaction | undefined =>
    adapter.isTransaction(tx)
      ? {
          link: () => ({
            library: name,
            gate: new CommitGate(),
            send: sendThrough(adapter, tx as Tx),
            afterCommit: (hook) => void unref(setTimeout(hook, WAKE_DELAY_MS)),
          }),
        }
      : undefined
  return connect<Tx>(
    {
      name,
      database,
      root: adapter,
      hidesSql: true,
      libraryPool: () => poolWithSize(adapter, adapter.maxConnections),
      find,
      transaction: (work, limits) => adapter.transaction(work, limits),
      query: (tx, statement) => adapter.query(tx, statement),
      flush: async (tx) => adapter.flush?.(tx),
      revoke: (tx) => adapter.revoke?.(tx),
    },
    options,
    'fromAdapter',
  )
}

const Options = v.object({
  ...HoldfastOptions.entries,
  pool: v.optional(valueThat('a pg.Pool', isPool)),
  transaction: v.optional(functionOf()),
} satisfies EntriesOf<AdapterOptions<unknown>>)

/** Implements `holdfast(db, options)` for every library. */
export function connect<Tx>(
  adapter: BuiltInAdapter<Tx>,
  given?: AdapterOptions<Tx>,
  subject = 'holdfast',
): Holdfast<Tx> {
  const options = resolveHoldfastOptions(subject, Options, given, {
    schema: adapter.database === 'sqlite' && NEEDS_SCHEMAS,
    pool: adapter.database !== 'postgres' && 'the pool option needs a PostgreSQL server',
    transaction:
      adapter.query === undefined && `${adapter.name} on SQLite does not support the transaction option`,
  })
  const engine = new AdapterEngine(adapter, given ?? {}, options.log)
  const hf = assembleHoldfast<Tx>(engine, options)
  const internals = hf[INTERNALS]
  storeOfRoot.getOrInsert(adapter.root, internals.store)
  internals.requireBackground = (subject) => engine.requireBackground(subject)
  return hf
}

export function isPool(pool: unknown): boolean {
  return (
    typeof (pool as { connect?: unknown } | null)?.connect === 'function' && !('processID' in Object(pool))
  )
}

const pools = new WeakMap<object, SizedPool>()

/**
 * Describes the pool of `root`. Each `holdfast(root)` gets the same object, so that all share one connection
 * limit.
 */
export function poolWithSize(root: object, max: number | string | undefined): SizedPool | undefined {
  if (!pools.has(root) && Number(max) >= 1) pools.set(root, { options: { max: Number(max) } })
  return pools.get(root)
}
