/**
 * Finds the stores of a Citus cluster. The first migration copies the hash ranges of the application's
 * distributed table, and assigns each range to a store on the Citus worker that holds it. This assignment
 * stays fixed even if Citus rebalances its shards, because a key must keep its store. Only a whole store can
 * move to another worker, with `holdfast store move`.
 */

import { isDeepStrictEqual } from 'node:util'
import * as v from 'valibot'
import { assembleHoldfast, type Holdfast, HoldfastOptions } from '../api/holdfast.ts'
import { type Internals, internalsOf } from '../api/internals.ts'
import { HoldfastError, isHoldfastError } from '../core/errors/errors.ts'
import { orAbort } from '../core/time/abort.ts'
import { checkArguments } from '../core/validation/arguments.ts'
import { isMalformed, whyMalformed } from '../core/validation/connection-string.ts'
import {
  count,
  type EntriesOf,
  functionOf,
  resolveOptions,
  storedName,
  valueThat,
} from '../core/validation/option-schemas.ts'
import { INTERNALS, SHARDS } from '../core/validation/private-keys.ts'
import { DEFAULT_SCHEMA } from '../store/migrations/private-schema.ts'
import { PostgresEngine } from '../store/postgres/postgres-engine.ts'
import { sql } from '../store/sql/sql.ts'
import type { Store } from '../store/store.ts'
import { HAS_CITUS } from '../store/transaction/citus-placement.ts'
import { SCHEMA_VERSION } from '../store/transaction/schema-check.ts'
import {
  type CitusStore,
  type CitusWorker,
  pinRanges,
  printAddress,
  type Range,
  readCluster,
  readRanges,
  switchSql,
  urlOf,
} from './citus-catalog.ts'
import type { FoundStores } from './create-shards.ts'
import { readFact } from './directory.ts'
import type { AnyStore, Layout } from './store-set.ts'

export interface CitusOptions<Tx> {
  /** A table that Citus distributes by hash. The values of its distribution column are the keys. */
  readonly table: string
  /**
   * Connects to a node with your database library. Pass `options` on to `holdfast`. It is called for each store, and
   * again when a store has moved. The stores of one `url` can share a pool.
   */
  readonly open: (url: string, options: { readonly schema: string }) => Holdfast<Tx>
  /**
   * A store can move to a new worker, but cannot be split, so this number limits how far the cluster can grow. Each
   * store needs at least one shard. Only the first migration reads this option. Default 4.
   */
  readonly storesPerWorker?: number | undefined
  /**
   * The stores and their schemas are named `SCHEMA_1`, `SCHEMA_2` and so on. The first is the home store.
   * Default `holdfast`.
   */
  readonly schema?: string | undefined
}

const Options = v.object({
  table: storedName(200),
  open: functionOf<(url: string, options: { readonly schema: string }) => AnyStore>(),
  storesPerWorker: v.optional(count(1, 64), 4),
  schema: v.optional(
    valueThat<string>(
      '1 to 50 letters, digits or _',
      (name) => typeof name === 'string' && /^\w{1,50}$/.test(name),
    ),
    DEFAULT_SCHEMA,
  ),
} satisfies EntriesOf<CitusOptions<unknown>>)

/**
 * Describes the stores on the workers of a Citus cluster, for `createShards`. A key belongs to a store on the worker
 * that had its rows at the first migration. Workers must accept the login of `coordinatorUrl`. Does no I/O.
 *
 * If a store moves, each process notices within about two seconds, runs `define` for the new location, and
 * closes the old `hf`. So call `shards.of` for each request, and do not keep its result.
 *
 * @throws CONFIG_INVALID
 * @see Cubukcu et al., "Citus: Distributed PostgreSQL for Data-Intensive Applications" (2021)
 * @experimental
 * @example
 * ```ts
 * const stores = citusStores(process.env.DATABASE_URL, { table: 'orders', open: holdfast })
 * ```
 */
export function citusStores<Tx>(
  coordinatorUrl: string | undefined,
  options: CitusOptions<Tx>,
): FoundStores<Tx> {
  const url = typeof coordinatorUrl === 'string' ? coordinatorUrl : ''
  checkArguments(
    'citusStores',
    !isMalformed(url) || `the connection string ${whyMalformed(url)}`,
    (/^postgres(ql)?:/.test(url) && URL.canParse(url)) || 'the connection string must be postgres://…',
  )
  const resolved = resolveOptions('citusStores', Options, options)
  const hf = resolved.open(url, { schema: resolved.schema })
  const internals = internalsOf('the open option of citusStores', hf)
  const { store: coordinator } = internals
  let keyType: string | undefined
  let last: { readonly ranges: readonly Range[]; readonly layout: Layout } | undefined

  async function find(isMigrating: boolean): Promise<Layout> {
    if (isMigrating || keyType === undefined) keyType = await readKeyType(coordinator, resolved.table)
    if (isMigrating) await pinRanges(coordinator, resolved)
    const ranges = await readRanges(coordinator, resolved.schema)
    if (ranges.length === 0)
      throw new HoldfastError('SCHEMA_VERSION_MISMATCH', { found: 0, needed: SCHEMA_VERSION })
    if (last !== undefined && isDeepStrictEqual(ranges, last.ranges)) return last.layout
    const stores: Record<string, AnyStore> = {}
    for (const range of ranges) {
      const stays = last?.ranges.some((former) => isDeepStrictEqual(former, range))
      stores[range.store] ??= (stays && last?.layout.stores[range.store]) || openStore(range)
    }
    const hashOf = hasher([coordinator, ...Object.values(stores).map((one) => one[INTERNALS].store)], keyType)
    const storeOf = async (key: string) => {
      const hash = await hashOf(key)
      return ranges.find(({ high }) => hash <= high)?.store
    }
    last = { ranges, layout: { stores, home: `${resolved.schema}_1`, storeOf } }
    return last.layout
  }

  function openStore({ store: name, host, port }: Omit<Range, 'high'>): AnyStore {
    if (host === null) return withoutWorker(name, internals)
    const opened = resolved.open(urlOf(url, { host, port }), { schema: name })
    checkArguments(
      'citusStores',
      opened[INTERNALS].store.schema === name || 'open must pass its options on to holdfast',
    )
    return opened
  }

  async function planReplacement(name: string): Promise<() => Promise<void>> {
    const { stores, workers } = await readCluster(coordinator, name)
    const { group, address, shards } = stores.find((store) => store.name === name) as CitusStore
    const former = openStore({ store: name, ...address })
    const id = await readFact(former[INTERNALS].store, 'id')
      .catch(() => undefined)
      .finally(() => former.close())
    const target = workers.find((worker) => worker.group === shards[0]?.group)
    checkArguments(
      'shards.remove',
      (id === undefined && workers.every((worker) => worker.group !== group)) ||
        `the store "${name}" is not lost: move it from ${printAddress(address)} with "holdfast store move"`,
      target !== undefined || `no worker has the rows of the store "${name}"`,
    )
    const statement = switchSql(name, target as CitusWorker)
    return () =>
      coordinator.transaction(async (tx) => void (await tx.execute(statement)), { mayLackTables: true })
  }

  const citus = { url, readCluster: () => readCluster(coordinator, `${resolved.schema}_1`), planReplacement }
  return { [SHARDS]: { find, citus, close: () => hf.close() } }
}

async function readKeyType(coordinator: Store, table: string): Promise<string> {
  checkArguments(
    'citusStores',
    (await coordinator.read(`select 1 where ${HAS_CITUS}`)).length > 0 || 'the database does not have Citus',
  )
  const [row] = await coordinator.read<{ type: string; node: number }>(sql`
    select format_type(atttypid, -1) as type, groupid as node
    from pg_dist_local_group, pg_dist_partition
    join pg_attribute on attrelid = logicalrelid
    where logicalrelid = to_regclass(${table})
      and attname = case partmethod when 'h' then column_to_column_name(logicalrelid, partkey) end`)
  checkArguments(
    'citusStores',
    row !== undefined || `Citus does not distribute a table "${table}" by hash`,
    !row?.node || 'the connection string must point to the coordinator',
  )
  return row?.type as string
}

/** Stands in for a store whose worker has left the cluster. It reports an outage wherever the store is used. */
function withoutWorker(name: string, { log, openBroker, brokers }: Internals): AnyStore {
  const reason = `the worker of the store "${name}" has left the Citus cluster; run "holdfast store move ${name} --to HOST:PORT"`
  const connect = () => Promise.reject(new HoldfastError('STORE_UNAVAILABLE', { reason }))
  const named = Object.fromEntries([...brokers].map(([broker, transport]) => [broker, transport.openBroker]))
  const options = { schema: name, log, broker: openBroker, brokers: named }
  return assembleHoldfast(
    new PostgresEngine({ connect }),
    resolveOptions('citusStores', HoldfastOptions, options),
  )
}

const NEXT_NODE_MS = 500

/**
 * Any Citus node can compute a key's hash. If one node is slow or down, the next is asked too, and is preferred
 * from then on.
 */
function hasher(nodes: readonly Store[], keyType: string): (key: string) => Promise<number> {
  let order = nodes
  return async (key) => {
    const answers: Promise<number>[] = []
    for (const node of order) {
      const read = node.read<{ hash: number }>(
        sql`select worker_hash(${key}::text::${sql.raw(keyType)}) as hash`,
      )
      answers.push(read.then(([row]) => Number(row?.hash)))
      const hash = await orAbort(Promise.any(answers), AbortSignal.timeout(NEXT_NODE_MS)).catch(
        () => undefined,
      )
      if (hash !== undefined) return hash
      order = [...order.filter((other) => other !== node), node]
    }
    return Promise.any(answers).catch(({ errors }: AggregateError) => {
      const isInvalid = errors.some(
        (error) => isHoldfastError(error, 'STATEMENT_FAILED') && error.details.sqlState?.startsWith('22'),
      )
      checkArguments('shards.of', !isInvalid || `the key is not a valid ${keyType}`)
      throw errors[0]
    })
  }
}
