/**
 * Keeps Holdfast's tables local on Citus, and their writes atomic with distributed ones.
 *
 * Citus does not see writes to plain local tables. If a transaction also writes to exactly one other node,
 * Citus commits there first, without two-phase commit. A crash at that point would keep the remote write and
 * lose the local one. So a trigger on Holdfast's tables runs an empty DELETE on a shard of this node, the
 * *anchor*. Citus then uses two-phase commit if, and only if, another node is written.
 *
 * The trigger applies to clients in any language, and is created only if Citus is installed. See
 * docs/design/shards.md.
 */

import { literal } from '../sql/sql.ts'
import type { Store } from '../store.ts'
import { HAS_CITUS, NO_ANCHORS, placementProblemSql, unanchored } from '../transaction/citus-placement.ts'
import { endAutovacuumSql } from './autovacuum-sql.ts'
import { quoteBody, quotedName } from './names.ts'

const LOCAL_DDL = {
  enable_ddl_propagation: 'off',
  enable_schema_based_sharding: 'off',
  use_citus_managed_tables: 'off',
}

/**
 * Returns a PL/pgSQL block that changes settings of Citus only for `statements`. The block may run inside the
 * application's own migration, whose other statements must not be affected.
 */
export function withCitusSettings(statements: readonly string[], settings: object = LOCAL_DDL): string {
  const wanted = `json_each_text(${literal(JSON.stringify(settings))})`
  return `declare former_settings json := (
  select json_object_agg(key, current_setting('citus.' || key, true))
  from ${wanted}
);
begin
perform set_config('citus.' || key, value, true)
  from ${wanted}
  where former_settings ->> key is not null;
${statements.map((statement) => `${statement};`).join('\n')}
perform set_config('citus.' || key, value, true) from json_each_text(former_settings) where value is not null;
end`
}

/**
 * Creates the cluster's *anchors*, the shards that Holdfast's trigger writes to in order to force two-phase
 * commit. Run it on the coordinator, which has no shard of a distributed table.
 */
export function createAnchorsSql(): string {
  const create = (name: string) => [
    `create table holdfast_citus.${name} (k integer)`,
    `alter table holdfast_citus.${name} replica identity full`,
    `grant select, delete on holdfast_citus.${name} to public`,
  ]
  const statements = [
    'perform pg_advisory_xact_lock(7165063410257822)',
    "if not exists (select from pg_namespace where nspname = 'holdfast_citus') then create schema holdfast_citus",
    'grant usage on schema holdfast_citus to public',
    ...create('anchor'),
    `perform create_distributed_table('holdfast_citus.anchor', 'k', colocate_with => 'none',
  shard_count => greatest(32, (select count(*)::integer from pg_dist_node)))`,
    ...create('coordinator_anchor'),
    "perform citus_add_local_table_to_metadata('holdfast_citus.coordinator_anchor') from pg_dist_node where groupid = 0 limit 1",
    'end if',
  ]
  const settings = {
    ...LOCAL_DDL,
    enable_ddl_propagation: 'on',
    multi_shard_modify_mode: 'sequential',
    shard_replication_factor: '1',
  }
  return `do ${quoteBody(withCitusSettings(statements, settings))}`
}

/** The shards of the anchors that are on this node. */
export const LOCAL_ANCHORS = `pg_dist_shard join pg_dist_placement using (shardid) join pg_dist_local_group using (groupid)
  where logicalrelid in (to_regclass('holdfast_citus.anchor'), to_regclass('holdfast_citus.coordinator_anchor'))`

/**
 * The body of the trigger, which runs an empty DELETE on a shard of this node. The rebalancer may move that
 * shard at any time, so the trigger checks the scan count to see whether the DELETE ran locally. If not, it
 * runs a DELETE on all shards, which forces two-phase commit.
 */
const ANCHOR = `declare
  anchor regclass;
  shard_id bigint;
  shard regclass;
  scans bigint;
  key integer := 0;
begin
  perform set_config('holdfast.anchored', 'on', true);
  select logicalrelid, shardid into anchor, shard_id
  from ${LOCAL_ANCHORS}
  limit 1;
  if found then
    while get_shard_id_for_distribution_column(anchor, key) <> shard_id loop
      key := key + 1;
    end loop;
    shard := to_regclass(anchor::text || '_' || shard_id);
    scans := pg_stat_get_xact_numscans(shard);
    execute format('delete from %s where k = %s', anchor, key);
    if pg_stat_get_xact_numscans(shard) > scans then
      return null;
    end if;
  end if;
  delete from holdfast_citus.anchor;
  return null;
end`

/** Returns the last statement of every migration. It does nothing without Citus. */
export function anchorSql(store: Store, lockWaitMs: number): string {
  const name = quotedName(store, 'anchor')
  const local = withCitusSettings([
    `create or replace function ${name}() returns trigger language plpgsql as ${quoteBody(ANCHOR)}`,
    `for found_table in select c.oid from ${unanchored(store)} loop
  perform set_config('lock_timeout',
    greatest(1, ${lockWaitMs} - date_part('epoch', clock_timestamp() - began) * 1000)::integer::text, true);
  execute format('create trigger holdfast_anchor before insert or update or delete on %s
    when (current_setting(''holdfast.anchored'', true) is distinct from ''on'')
    execute function %s()', found_table, ${literal(name)});
end loop`,
  ])
  return `do ${quoteBody(`declare
  found_table regclass;
  failure text;
  began timestamptz;
  former_timeout text := current_setting('lock_timeout');
  create_anchors text := ${quoteBody(createAnchorsSql())};
begin
if not (${HAS_CITUS}) then return; end if;
if exists (select from (${placementProblemSql(store)}) p where is_distributed or problem is null) then
  return;
end if;
if (select groupid from pg_dist_local_group) = 0 then execute create_anchors;
elsif ${NO_ANCHORS} then
  select result into failure from run_command_on_coordinator(create_anchors) where not success;
  if found then raise exception '%', failure; end if;
end if;
${endAutovacuumSql(`select c.oid from ${unanchored(store)}`)};
began := clock_timestamp();
${local};
perform set_config('lock_timeout', former_timeout, true);
end`)}`
}
