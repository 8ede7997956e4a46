/**
 * Finds the stores of a Citus cluster. The first migration copies the hash ranges of the team's table, and assigns
 * each to a store on the range's worker. The copy never follows the rebalancer, because a key must keep its store.
 */

import * as v from 'valibot'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { orAbort } from '../../core/time/abort.ts'
import { checkArguments } from '../../core/validation/arguments.ts'
import {
  count,
  type EntriesOf,
  functionOf,
  resolveOptions,
  storedName,
  valueThat,
} from '../../core/validation/option-schemas.ts'
import { INTERNALS, SHARDS } from '../../core/validation/private-keys.ts'
import { createAnchorsSql, withCitusSettings } from '../../store/migrations/citus-sql.ts'
import { quoteBody } from '../../store/migrations/ddl.ts'
import { DEFAULT_SCHEMA } from '../../store/migrations/private-schema.ts'
import { PostgresEngine } from '../../store/postgres/postgres-engine.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { HAS_CITUS } from '../../store/transaction/citus-placement.ts'
import { SCHEMA_VERSION } from '../../store/transaction/schema-check.ts'
import { assembleHoldfast, type Holdfast, HoldfastOptions } from '../holdfast.ts'
import { type Internals, internalsOf } from '../internals.ts'
import type { FoundStores } from './create-shards.ts'
import type { AnyStore, Layout } from './store-set.ts'

export interface CitusOptions<Tx> {
  /** A table that Citus distributes by hash. The values of its distribution column are the keys. */
  readonly table: string
  /** Connects to a node with your database library. Pass `options` on to `holdfast`. */
  readonly open: (url: string, options: { readonly schema: string }) => Holdfast<Tx>
  /**
   * A store can move to a new worker, but cannot be split. So start with several if the cluster will grow. Only the
   * first migration reads this option. Default 1.
   */
  readonly storesPerWorker?: number | undefined
  /** The stores and their schemas are named `SCHEMA_1`, `SCHEMA_2` and so on. The first is home. Default `holdfast`. */
  readonly schema?: string | undefined
}

const Options = v.object({
  table: storedName(200),
  open: functionOf<(url: string, options: { readonly schema: string }) => AnyStore>(),
  storesPerWorker: v.optional(count(1, 64), 1),
  schema: v.optional(
    valueThat<string>(
      '1 to 50 letters, digits or _',
      (name) => typeof name === 'string' && /^\w{1,50}$/.test(name),
    ),
    DEFAULT_SCHEMA,
  ),
} satisfies EntriesOf<CitusOptions<unknown>>)
type Resolved = v.InferOutput<typeof Options>

/**
 * Describes one store on each worker of a Citus cluster, for `createShards`. A key belongs to the worker that had
 * its rows at the first migration. Workers must accept the login of `coordinatorUrl`. Does no I/O.
 *
 * @throws CONFIG_INVALID
 * @see Cubukcu et al., "Citus: Distributed PostgreSQL for Data-Intensive Applications" (2021)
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
    (/^postgres(ql)?:/.test(url) && URL.canParse(url)) || 'the address must be postgres://…',
  )
  const resolved = resolveOptions('citusStores', Options, options)
  const hf = resolved.open(url, { schema: resolved.schema })
  const internals = internalsOf('the option open of citusStores', hf)
  const { store: coordinator } = internals
  return {
    [SHARDS]: {
      async find(isMigrating) {
        const keyType = await readKeyType(coordinator, resolved.table)
        if (isMigrating) await pinRanges(coordinator, resolved)
        return layoutOf(internals, url, resolved, keyType)
      },
      locality: (name) => readLocality(coordinator, resolved.table, name),
      close: () => hf.close(),
    },
  }
}

async function readKeyType(coordinator: Store, table: string): Promise<string> {
  checkArguments(
    'citusStores',
    (await coordinator.read(`select 1 where ${HAS_CITUS}`)).length > 0 || 'the database does not have Citus',
  )
  const [row] = await coordinator.read<{ type: string; node: number }>(
    sql`select format_type(atttypid, -1) as type, groupid as node from pg_dist_local_group, pg_dist_partition
      join pg_attribute on attrelid = logicalrelid where logicalrelid = to_regclass(${table})
      and attname = case partmethod when 'h' then column_to_column_name(logicalrelid, partkey) end`,
  )
  checkArguments(
    'citusStores',
    row !== undefined || `Citus does not distribute a table "${table}" by hash`,
    !row?.node || 'the address must lead to the coordinator',
  )
  return row?.type as string
}

/** The advisory lock of the anchors serializes concurrent migrations. */
async function pinRanges(coordinator: Store, { table, schema, storesPerWorker }: Resolved): Promise<void> {
  const create = withCitusSettings([
    `if to_regclass('holdfast_citus.ranges') is null then create table holdfast_citus.ranges (prefix text, low integer, high integer not null,
      store text not null, groupid integer not null, primary key (prefix, low))`,
    'grant select on holdfast_citus.ranges to public; end if',
  ])
  const pin = sql`insert into holdfast_citus.ranges
    select ${schema}::text, low, high, ${schema}::text || '_' || dense_rank() over (order by groupid, turn), groupid
    from (select *, row_number() over (partition by groupid order by low) % ${storesPerWorker}::integer as turn
      from (select shardminvalue::integer as low, shardmaxvalue::integer as high, min(groupid) as groupid
        from pg_dist_shard join pg_dist_placement using (shardid) where logicalrelid = to_regclass(${table}) group by 1, 2) shard) dealt
    where not exists (select from holdfast_citus.ranges where prefix = ${schema})`
  await coordinator.transaction(
    async (tx) => {
      for (const statement of [createAnchorsSql(), `do ${quoteBody(create)}`, pin])
        await tx.execute(statement)
    },
    { mayLackTables: true, isolation: 'read-committed' },
  )
}

interface Range {
  readonly high: number
  readonly store: string
  readonly host: string | null
  readonly port: number
}

async function readRanges(coordinator: Store, prefix: string): Promise<Range[]> {
  if ((await coordinator.read("select 1 where to_regclass('holdfast_citus.ranges') is null")).length > 0)
    return []
  return coordinator.read<Range>(
    sql`select high, store, nodename as host, nodeport as port from holdfast_citus.ranges r
      left join pg_dist_node n on n.groupid = r.groupid and noderole = 'primary' where prefix = ${prefix} order by low`,
  )
}

async function layoutOf(
  internals: Internals,
  url: string,
  { schema, open }: Resolved,
  keyType: string,
): Promise<Layout> {
  const { store: coordinator } = internals
  const ranges = await readRanges(coordinator, schema)
  if (ranges.length === 0) throw new HoldfastError('SCHEMA_REVISION', { found: 0, needed: SCHEMA_VERSION })
  const stores: Record<string, AnyStore> = {}
  for (const { store: name, host, port } of ranges) {
    if (host === null) stores[name] ??= withoutWorker(name, internals)
    const hostname = host?.includes(':') ? `[${host}]` : host
    stores[name] ??= open(Object.assign(new URL(url), { hostname, port }).href, { schema: name })
    checkArguments(
      'citusStores',
      stores[name][INTERNALS].store.schema === name || 'open must pass its options on to holdfast',
    )
  }
  const hashOf = hasher([coordinator, ...Object.values(stores).map((hf) => hf[INTERNALS].store)], keyType)
  const storeOf = (key: string) => hashOf(key).then((hash) => ranges.find(({ high }) => hash <= high)?.store)
  return { stores, home: `${schema}_1`, storeOf }
}

/** Stands in for a store whose worker has left the cluster. It reports an outage wherever the store is used. */
function withoutWorker(name: string, { log, openBroker, brokers }: Internals): AnyStore {
  const reason = `the worker of the store "${name}" has left the Citus cluster`
  const connect = () => Promise.reject(new HoldfastError('STORE_UNAVAILABLE', { reason }))
  const named = Object.fromEntries([...brokers].map(([broker, transport]) => [broker, transport.openBroker]))
  const options = { schema: name, log, broker: openBroker, brokers: named }
  return assembleHoldfast(
    new PostgresEngine({ connect }),
    resolveOptions('citusStores', HoldfastOptions, options),
  )
}

const NEXT_NODE_MS = 500

/** Only Citus knows its hash, but every node does. If one is slow or down, the next is asked too, and then first. */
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

async function readLocality(
  coordinator: Store,
  table: string,
  name: string,
): Promise<{ shards: number; remote: number }> {
  const [row] = await coordinator.read<{ shards: number; remote: number }>(
    sql`select count(distinct shardid)::integer as shards, (count(distinct shardid) filter (where p.groupid <> r.groupid))::integer as remote
      from holdfast_citus.ranges r join pg_dist_shard on logicalrelid = to_regclass(${table})
        and shardminvalue::numeric <= high and shardmaxvalue::numeric >= low
      join pg_dist_placement p using (shardid) where store = ${name}`,
  )
  return row as { shards: number; remote: number }
}
