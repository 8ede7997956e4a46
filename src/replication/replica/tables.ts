import type { Expiry } from '../../primitives/worker/expiry.ts'
import type { Ddl } from '../../store/migrations/ddl.ts'

export const CONFLICT_RETENTION_MS = 30 * 86_400_000

/**
 * The tables of a replica. All times are on this store's clock.
 *
 * `replica_record` has one row per record. A deleted record has `dead` = 1 until its row is pruned.
 * - `record_key`: sorted by code points on every database, so that a prefix is a range of the primary key
 * - `vector`, `siblings`: the context and the current versions
 * - `key_hash`, `digest`: the hashes that exchanges compare (see `digestOf`)
 * - `retention_ms`: for a deleted record, the value of the replica's `max_age_ms` when it was deleted
 *
 * `replica_epoch` exists only on SQLite. It has one row per process that writes under a writer's name (see writer-name.ts).
 *
 * `replica_member` has one row per member.
 * - `settings`, `uses_broker`, `max_age_ms`: only in this store's own row (see `storeSettings`)
 * - `count_floor`: the member's highest count in any record that this store has pruned
 * - `heard_at_ms`: the last contact with the member. In this store's own row, its first start
 * - `pulled_at_ms`: this store has every write that the member had at this time
 * - `has_ours_at_ms`: the member has every write that this store had at this time
 * - `has_all_at_ms`: the member has every write that any member had at this time
 *
 * `replica_conflict` is the conflict log. The same conflict always gets the same `id`, so it is stored once.
 *
 * `replica_ack` holds the members' acknowledgements of writes with `confirm: true`.
 */
export const replicaTables: Ddl = ({ table, index }, { dialect, bigint, bytewiseText, clustered }) => [
  `create table ${table('replica_record')} (
  collection text not null,
  record_key ${bytewiseText} not null,
  vector text not null,
  siblings text not null,
  dead integer not null,
  key_hash ${bigint} not null,
  digest ${bigint} not null,
  changed_at_ms ${bigint} not null,
  retention_ms ${bigint} not null default 0,
  primary key (collection, record_key)
)`,
  `create index ${index('replica_record_hash')} on ${table('replica_record')} (key_hash, digest)`,
  `create index ${index('replica_record_changed')} on ${table('replica_record')} (changed_at_ms)`,
  `create index ${index('replica_record_dead')} on ${table('replica_record')} ((changed_at_ms + retention_ms))
  where dead = 1`,
  `create table ${table('replica_member')} (
  replica text primary key,
  is_self integer not null default 0,
  settings text,
  uses_broker integer,
  max_age_ms ${bigint},
  count_floor ${bigint} not null default 0,
  heard_at_ms ${bigint},
  pulled_at_ms ${bigint},
  has_ours_at_ms ${bigint},
  has_all_at_ms ${bigint}
)${clustered}`,
  `create unique index ${index('replica_member_self')} on ${table('replica_member')} (is_self)
  where is_self = 1`,
  `create table ${table('replica_conflict')} (
  id text primary key,
  collection text not null,
  record_key text not null,
  policy text not null,
  sides text not null,
  decision text not null,
  at_ms ${bigint} not null,
  retention_ms ${bigint} not null default ${CONFLICT_RETENTION_MS}
)${clustered}`,
  `create index ${index('replica_conflict_at')} on ${table('replica_conflict')} (at_ms, id)`,
  `create index ${index('replica_conflict_of')} on ${table('replica_conflict')} (collection, at_ms, id)`,
  `create index ${index('replica_conflict_key')} on ${table('replica_conflict')} (record_key, at_ms, id)`,
  `create index ${index('replica_conflict_expiry')} on ${table('replica_conflict')} ((at_ms + retention_ms))`,
  `create table ${table('replica_ack')} (
  change_id text not null,
  replica text not null,
  at_ms ${bigint} not null,
  primary key (change_id, replica)
)${clustered}`,
  `create index ${index('replica_ack_at')} on ${table('replica_ack')} (at_ms)`,
  ...(dialect === 'sqlite'
    ? [`create table ${table('replica_epoch')} (id text primary key, changes integer not null)`]
    : []),
]

export const replicaExpiries: readonly Expiry[] = [
  {
    table: 'replica_conflict',
    key: 'id',
    order: 'at_ms + retention_ms',
    afterMs: 0,
  },
  {
    table: 'replica_ack',
    key: 'change_id, replica',
    order: 'at_ms',
    afterMs: 86_400_000,
  },
]
