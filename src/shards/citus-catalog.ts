/**
 * The tables on the coordinator that say where the stores of `citusStores` are:
 *
 * - `ranges` assigns each hash range to a store permanently, and records the node group (`groupid`) of the
 *   Citus worker that hosts the store.
 * - `stores` has each store's distributed table, and the last address of its worker. Citus forgets that address when
 *   the worker leaves, but the store may still be there.
 * - `moves` has a row while a store may exist on two workers (src/maintenance/move/move-store.ts).
 */

import { createAnchorsSql, withCitusSettings } from '../store/migrations/citus-sql.ts'
import { quoteBody } from '../store/migrations/names.ts'
import { literal, type Sql, sql } from '../store/sql/sql.ts'
import type { Store } from '../store/store.ts'

export interface Address {
  readonly host: string
  readonly port: number
}

export function printAddress({ host, port }: Address): string {
  return `${host.includes(':') ? `[${host}]` : host}:${port}`
}

/**
 * Builds the connection string of a Citus worker, with the database, login and settings of the coordinator.
 */
export function urlOf(coordinatorUrl: string, address: Address): string {
  return Object.assign(new URL(coordinatorUrl), { host: printAddress(address) }).href
}

const CREATE_TABLES = [
  `if to_regclass('holdfast_citus.ranges') is null then
  create table holdfast_citus.ranges (
    prefix text, low integer, high integer not null, store text not null, groupid integer not null,
    primary key (prefix, low))`,
  `create table holdfast_citus.stores (
    name text primary key, distributed text not null, host text not null, port integer not null)`,
  `create table holdfast_citus.moves (
    store text primary key, from_host text not null, from_port integer not null,
    to_host text not null, to_port integer not null, is_switched boolean not null default false)`,
  'grant select on holdfast_citus.ranges, holdfast_citus.stores, holdfast_citus.moves to public',
  'end if',
]

/**
 * Tells Citus's rebalancer whether a shard may be placed on a node. A shard with the keys of a store must
 * stay on that store's worker. If it is already elsewhere, it may go to any node except that worker (see
 * move-store.ts). Other shards may go anywhere.
 */
const SHARD_ALLOWED = `select coalesce(bool_or((n.nodeid = node_id) = (placed.groupid = r.groupid)), true)
  from pg_dist_shard shard join pg_dist_partition own using (logicalrelid)
  join pg_dist_placement placed using (shardid)
  join pg_dist_partition keyed on keyed.colocationid = own.colocationid
  join holdfast_citus.stores s on to_regclass(s.distributed) = keyed.logicalrelid
  join holdfast_citus.ranges r on r.store = s.name and shard.shardminvalue::numeric between r.low and r.high
  join pg_dist_node n on n.groupid = r.groupid and n.noderole = 'primary'
  where shard.shardid = shard_id and own.partmethod = 'h'`

/**
 * Adds a rebalance strategy that equals Citus's `by_disk_size`, except for the rule in `SHARD_ALLOWED`. Only
 * a superuser can add it.
 */
const CREATE_STRATEGY = [
  `if to_regproc('holdfast_citus.shard_allowed_on_node') is null then
  create function holdfast_citus.shard_allowed_on_node(shard_id bigint, node_id integer) returns boolean
    language sql stable as ${quoteBody(SHARD_ALLOWED)}`,
  'end if',
  `if has_table_privilege('pg_dist_rebalance_strategy', 'insert')
    and not exists (select from pg_dist_rebalance_strategy where name = 'holdfast') then
  perform citus_add_rebalance_strategy('holdfast', 'citus_shard_cost_by_disk_size', 'citus_node_capacity_1',
    'holdfast_citus.shard_allowed_on_node', 0.1, 0.01, 0.5)`,
  'end if',
]

interface Pinning {
  readonly table: string
  readonly schema: string
  readonly storesPerWorker: number
}

/**
 * Creates the catalog tables on the coordinator, and fills them once. The advisory lock that
 * `createAnchorsSql` takes serializes concurrent migrations.
 */
export async function pinRanges(coordinator: Store, pinning: Pinning): Promise<void> {
  const create = `do ${quoteBody(withCitusSettings([...CREATE_TABLES, ...CREATE_STRATEGY]))}`
  await coordinator.transaction(
    async (tx) => {
      for (const statement of [createAnchorsSql(), create, dealRanges(pinning), noteStores(pinning)])
        await tx.execute(statement)
    },
    { mayLackTables: true, isolation: 'read-committed' },
  )
}

/** Assigns each worker's shards to its stores, round-robin. */
function dealRanges({ table, schema, storesPerWorker }: Pinning): Sql {
  // The subquery `shard` selects the hash range and the Citus worker of each shard. `turn` says which of that
  // worker's stores gets the shard.
  return sql`
    insert into holdfast_citus.ranges
    select
      ${schema}::text, low, high,
      ${schema}::text || '_' || dense_rank() over (order by groupid, turn),
      groupid
    from (
      select *, row_number() over (partition by groupid order by low) % ${storesPerWorker}::integer as turn
      from (
        select shardminvalue::integer as low, shardmaxvalue::integer as high, min(groupid) as groupid
        from pg_dist_shard
        join pg_dist_placement using (shardid)
        where logicalrelid = to_regclass(${table})
        group by 1, 2
      ) shard
    ) dealt
    where not exists (select from holdfast_citus.ranges where prefix = ${schema})`
}

/**
 * Records each store's distributed table and the address of its Citus worker. Each migration repeats this,
 * because the table may be renamed, and the address may change.
 */
function noteStores({ table, schema }: Pinning): Sql {
  return sql`
    insert into holdfast_citus.stores
    select distinct
      store,
      (pg_identify_object('pg_class'::regclass, to_regclass(${table}), 0)).identity,
      nodename, nodeport
    from holdfast_citus.ranges
    join pg_dist_node using (groupid)
    where prefix = ${schema}
      and noderole = 'primary'
    on conflict (name) do update
    set distributed = excluded.distributed, host = excluded.host, port = excluded.port`
}

export interface Range {
  readonly high: number
  readonly store: string
  /** Null if the store's worker has left the cluster. */
  readonly host: string | null
  readonly port: number
}

export function readRanges(coordinator: Store, prefix: string): Promise<Range[]> {
  return coordinator.read<Range>(sql`
    select high, store, nodename as host, nodeport as port
    from holdfast_citus.ranges r
    left join pg_dist_node n on n.groupid = r.groupid and noderole = 'primary'
    where prefix = ${prefix}
    order by low`)
}

export interface CitusWorker extends Address {
  readonly group: number
  readonly node: number
  /** False after `citus_drain_node`, and usually for the coordinator. */
  readonly takesShards: boolean
}

export interface CitusShard {
  readonly id: number
  readonly group: number
}

export interface CitusStore {
  readonly name: string
  readonly isHome: boolean
  readonly group: number
  /** The address of the store's Citus worker, or its last known address if it has left the cluster. */
  readonly address: Address
  /** The shards of the distributed table that have the store's keys. */
  readonly shards: readonly CitusShard[]
  readonly move: { readonly from: Address; readonly to: Address; readonly isSwitched: boolean } | null
}

export interface Cluster {
  readonly workers: readonly CitusWorker[]
  readonly stores: readonly CitusStore[]
  readonly anchors: readonly CitusShard[]
}

/** Selects, as the JSON text `cluster`, the workers and all stores that have the same prefix as the store `name`. */
export function clusterSql(name: string): string {
  const shardsWhere = (
    condition: string,
  ) => `array(select json_build_object('id', shardid, 'group', p.groupid)
    from pg_dist_shard join pg_dist_placement p using (shardid) where ${condition} order by shardid)`
  const ofStore = `logicalrelid = to_regclass(s.distributed) and exists (select from holdfast_citus.ranges
    where store = s.name and shardminvalue::numeric between low and high)`
  return `select json_build_object(
    'workers', array(
      select json_build_object('group', groupid, 'node', nodeid, 'host', nodename, 'port', nodeport,
        'takesShards', shouldhaveshards and isactive)
      from pg_dist_node where noderole = 'primary' order by groupid),
    'anchors', ${shardsWhere("logicalrelid = 'holdfast_citus.anchor'::regclass")},
    'stores', array(
      select json_build_object('name', s.name, 'isHome', s.name = r.prefix || '_1', 'group', r.groupid,
        'address', json_build_object(
          'host', coalesce(n.nodename, s.host), 'port', coalesce(n.nodeport, s.port)),
        'shards', ${shardsWhere(ofStore)},
        'move', (
          select json_build_object('from', json_build_object('host', from_host, 'port', from_port),
            'to', json_build_object('host', to_host, 'port', to_port), 'isSwitched', is_switched)
          from holdfast_citus.moves where store = s.name))
      from holdfast_citus.stores s
      join (select distinct prefix, store, groupid from holdfast_citus.ranges) r on r.store = s.name
      left join pg_dist_node n on n.groupid = r.groupid and n.noderole = 'primary'
      where r.prefix in (select prefix from holdfast_citus.ranges where store = ${literal(name)})
      order by length(s.name), s.name)
  )::text as cluster`
}

export async function readCluster(coordinator: Store, name: string): Promise<Cluster> {
  const [row] = await coordinator.read<{ cluster: string }>(clusterSql(name))
  return JSON.parse(row?.cluster as string)
}

/** Returns a statement that atomically reassigns a store to another Citus worker in the catalog. */
export function switchSql(name: string, { group, host, port }: CitusWorker): string {
  return `
    with switched as (
      update holdfast_citus.moves
      set is_switched = true
      where store = ${literal(name)}
    ),
    noted as (
      update holdfast_citus.stores
      set host = ${literal(host)}, port = ${port}
      where name = ${literal(name)}
    )
    update holdfast_citus.ranges
    set groupid = ${group}
    where store = ${literal(name)}`
}
