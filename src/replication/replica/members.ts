/** The SQL statements for the table `replica_member`. */

import { checkArguments } from '../../core/validation/arguments.ts'
import { FOREVER_MS } from '../../core/validation/option-schemas.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import type { ReplicaId, VersionVector } from '../crdt/index.ts'
import { floorOf, memberOf } from './writer-name.ts'

/** The state of one peer. A field is null if the event has not happened or its time is unknown. */
export interface PeerStatus {
  readonly replica: ReplicaId
  /** The time since the last contact. */
  readonly heardAgoMs: number | null
  /** This store has every write that the peer had this long ago. The writes may have come through other members. */
  readonly pulledAgoMs: number | null
  /** The peer has every write that this store had this long ago. */
  readonly hasOursAgoMs: number | null
}

const INSTANTS = ['heard_at_ms', 'pulled_at_ms', 'has_ours_at_ms', 'has_all_at_ms'] as const

/**
 * Checks that this store belongs to the replica. On first use, stores the replica's id and set.
 * @throws CONFIG_INVALID if the store is another replica, or belongs to another set
 */
export async function identify(tx: Transaction, membership: Membership): Promise<void> {
  if (await isIdentified(tx, membership)) return
  const { id, set, members } = membership
  const { dialect } = tx.store
  const table = tx.store.table('replica_member')
  // Without this lock, concurrent inserts of one id could conflict on the primary key instead.
  if (dialect.lockIds !== undefined) await tx.query(dialect.lockIds([IDENTIFY_LOCK]))
  // If two processes store different ids concurrently, the partial unique index lets only one insert succeed.
  await tx.execute(
    dialect.insertSelect(
      table,
      ['replica', 'is_self', 'settings'],
      sql`select ${id}, 1, ${JSON.stringify({ set, members })} where 1 = 1`,
      {
        skipExisting: '(is_self) where is_self = 1',
      },
    ),
  )
  checkArguments(
    'createReplica',
    (await isIdentified(tx, membership)) ||
      `id "${id}" belongs to a peer of this store; each store needs its own id`,
  )
}

const IDENTIFY_LOCK = 7165063410257825n

export interface Membership {
  readonly id: ReplicaId
  readonly set: string
  readonly members: readonly ReplicaId[]
}

/**
 * Stores a replica's settings when its replication starts. They are read by code that does not have the
 * replication options: operator tools, processes that only write, and the cleanup.
 */
export async function storeSettings(
  tx: Transaction,
  { set, members }: Membership,
  { usesBroker, maxAgeMs, maxSilenceMs }: { usesBroker: boolean; maxAgeMs: number; maxSilenceMs: number },
): Promise<void> {
  await tx.execute(sql`
    update ${tx.store.table('replica_member')}
    set settings = ${JSON.stringify({ set, members, maxSilenceMs })},
      uses_broker = ${Number(usesBroker)},
      heard_at_ms = coalesce(heard_at_ms, ${tx.store.dialect.nowMs}),
      max_age_ms = ${Math.ceil(Math.min(maxAgeMs, FOREVER_MS))}
    where is_self = 1`)
}

/** The `maxMessageAgeMs` with which the replica was last started, or null. */
export function storedMaxAgeMs({ table }: Store): Sql {
  return sql`(select max_age_ms from ${table('replica_member')} where is_self = 1)`
}

export interface StoredSettings extends Membership {
  readonly usesBroker: boolean
  /** The time without an exchange after which the replica has a problem. Undefined before its first start. */
  readonly maxSilenceMs?: number
}

/** Returns the time since the last exchange, or else since the first start, if it exceeds `maxSilenceMs`. */
export async function readIsolatedMs(
  store: Store,
  { members, maxSilenceMs }: StoredSettings,
): Promise<number | undefined> {
  if (maxSilenceMs === undefined || members.length === 1) return undefined
  const [row] = await store.read<{ silent_ms: unknown }>(sql`
    select ${store.dialect.nowMs} - max(
      case when is_self = 1 then heard_at_ms else pulled_at_ms end
    ) as silent_ms
    from ${store.table('replica_member')}`)
  const silentMs = Number(row?.silent_ms)
  return silentMs >= maxSilenceMs ? silentMs : undefined
}

/** Returns the stored settings, or undefined if the store is not a replica. */
export async function readMembership(store: Store): Promise<StoredSettings | undefined> {
  const [row] = await store.read<{ replica: string; settings: string; uses_broker: unknown }>(
    sql`select replica, settings, uses_broker from ${store.table('replica_member')} where is_self = 1`,
  )
  return row && { id: row.replica, ...JSON.parse(row.settings), usesBroker: usesBroker(row.uses_broker) }
}

/** Defaults to true before the first start, so that changes are kept in case there is a broker. */
function usesBroker(column: unknown): boolean {
  return Number(column ?? 1) === 1
}

/**
 * Returns false if the store has not been used as a replica yet.
 * @throws CONFIG_INVALID if the store is another replica, or belongs to another set
 */
export async function isIdentified(on: Store | Transaction, { id, set }: Membership): Promise<boolean> {
  const store = 'store' in on ? on.store : on
  const statement = sql`select replica, settings from ${store.table('replica_member')} where is_self = 1`
  const [row] = await ('store' in on ? on.query(statement) : on.read(statement))
  if (row === undefined) return false
  const storedSet = JSON.parse(String(row.settings)).set
  checkArguments(
    'createReplica',
    storedSet === set ||
      `this store belongs to the set "${storedSet}", so it cannot hold the set "${set}"; ` +
        'give each set its own database or schema',
    row.replica === id ||
      `this store is replica "${row.replica}", not "${id}"; the id of a store cannot change`,
  )
  return true
}

/**
 * Returns each member's floor: the highest write count that it had in any pruned record, under any of its
 * writer names. See `floorOf`.
 */
export async function readFloors(on: Store | Transaction): Promise<VersionVector> {
  const store = 'store' in on ? on.store : on
  const statement = sql`select replica, count_floor from ${store.table('replica_member')} where count_floor > 0`
  const rows = await ('store' in on ? on.query(statement) : on.read(statement))
  return new Map(rows.map((row) => [String(row.replica), Number(row.count_floor)]))
}

/**
 * Remembers the highest write counts of pruned records, so that these counts are never reused. Call this in
 * the transaction that deletes the records, or when this store has all records of a peer that has pruned them.
 */
export async function raiseFloors(tx: Transaction, pruned: VersionVector): Promise<void> {
  const table = tx.store.table('replica_member')
  const floors = new Map<ReplicaId, number>()
  for (const [writer, count] of pruned) floors.set(memberOf(writer), Math.max(count, floorOf(floors, writer)))
  for (const [replica, count] of [...floors].sort(([a], [b]) => (a < b ? -1 : 1))) {
    await tx.execute(sql`
      insert into ${table} as member (replica, count_floor)
      values (${replica}, ${count})
      on conflict (replica) do update
      set count_floor = excluded.count_floor
      where member.count_floor < excluded.count_floor`)
  }
}

/** Times on this store's clock, for the columns of the same names. Null leaves a column unchanged. */
export interface PeerTimes {
  readonly replica: ReplicaId
  /** Sets `heard_at_ms` to now. */
  readonly isHeard?: boolean
  readonly pulledAtMs?: number | null
  readonly hasOursAtMs?: number | null
  readonly hasAllAtMs?: number | null
}

/**
 * Records how up to date each peer is. A stored time normally only increases, but a time in the future is
 * always replaced. The rows are locked in the order of their names, as in `raiseFloors`. Unchanged rows are
 * skipped, so that peers that call the same replica rarely contend for a row.
 */
export async function recordPeerTimes(on: Store | Transaction, peers: readonly PeerTimes[]): Promise<void> {
  const { table, dialect } = 'store' in on ? on.store : on
  const columns = [
    { name: 'replica', type: 'text' } as const,
    ...INSTANTS.map((name) => ({ name, type: 'bigint' }) as const),
  ]
  const rows = peers
    .toSorted((a, b) => (a.replica < b.replica ? -1 : 1))
    .map((peer) => [
      peer.replica,
      peer.isHeard ? 1 : null,
      peer.pulledAtMs ?? null,
      peer.hasOursAtMs ?? null,
      peer.hasAllAtMs ?? null,
    ])
  const assignments = INSTANTS.map((instant) => sql.ident(instant)).map(
    (at) => sql`
      ${at} = case
        when member.${at} between excluded.${at} and ${dialect.nowMs} then member.${at}
        else coalesce(excluded.${at}, member.${at})
      end`,
  )
  const isKnown = INSTANTS.map((instant) => sql.ident(instant)).map(
    (at) => sql`(given.${at} is null or stored.${at} between given.${at} and ${dialect.nowMs})`,
  )
  await on.execute(sql`
    insert into ${table('replica_member')} as member (${sql.names(columns)})
    select
      replica,
      case when heard_at_ms = 1 then ${dialect.nowMs} end,
      pulled_at_ms, has_ours_at_ms, has_all_at_ms
    from ${dialect.rowsAs('given', columns, rows)}
    where heard_at_ms = 1
      or not exists (
        select 1
        from ${table('replica_member')} as stored
        where stored.replica = given.replica
          and ${sql.join(isKnown, ' and ')}
      )
    on conflict (replica) do update
    set ${sql.join(assignments)}`)
}

/**
 * Clears `has_all_at_ms`, the time up to which each member had the writes of all members. Call it when
 * replication starts, because those times do not cover members that have been added since.
 */
export async function forgetCompleteMembers(tx: Transaction): Promise<void> {
  await tx.execute(
    sql`update ${tx.store.table('replica_member')} set has_all_at_ms = null where has_all_at_ms is not null`,
  )
}

/**
 * Clears timestamps that are in the future, for example after the clock was set back. They would later be
 * mistaken for recent pulls.
 */
export async function deleteFutureInstants(store: Store): Promise<void> {
  for (const column of INSTANTS.map((instant) => sql.ident(instant))) {
    await store.execute(sql`
      update ${store.table('replica_member')}
      set ${column} = null
      where ${column} > ${store.dialect.nowMs}`)
  }
}

/** Returns all known peers, including former members, sorted by name. */
export async function readPeers(
  store: Store,
): Promise<(PeerStatus & { readonly hasOursAtMs: number | null; readonly hasAllAgoMs: number | null })[]> {
  const rows = await store.read<Record<string, unknown>>(sql`
    select replica, heard_at_ms, pulled_at_ms, has_ours_at_ms, has_all_at_ms, ${store.dialect.nowMs} as now_ms
    from ${store.table('replica_member')}
    where is_self = 0
    order by replica`)
  return rows.map((row) => {
    // A time from the future does not show when the event happened, so it counts as unknown.
    const ago = (at: unknown): number | null =>
      at === null || Number(at) > Number(row.now_ms) ? null : Number(row.now_ms) - Number(at)
    return {
      replica: String(row.replica),
      heardAgoMs: ago(row.heard_at_ms),
      pulledAgoMs: ago(row.pulled_at_ms),
      hasOursAgoMs: ago(row.has_ours_at_ms),
      hasAllAgoMs: ago(row.has_all_at_ms),
      hasOursAtMs: ago(row.has_ours_at_ms) === null ? null : Number(row.has_ours_at_ms),
    }
  })
}

export async function readStoreNow(store: Store): Promise<number> {
  const [row] = await store.read<{ now_ms: unknown }>(sql`select ${store.dialect.nowMs} as now_ms`)
  return Number(row?.now_ms)
}

/**
 * Returns whether a write must be published, and `countFloor`: a lower bound for this replica's next write
 * count, so that no count is used twice. The bound is at least the highest pruned count. It is also at least
 * the current time in microseconds, because a failover or restore may have lost the latest counts.
 */
export async function readWriteState(
  tx: Transaction,
  replica: ReplicaId,
): Promise<{ countFloor: number; pruned: number; usesBroker: boolean }> {
  const { store } = tx
  const [row] = await tx.query<{ now_ms: unknown; pruned: unknown; uses_broker: unknown }>(sql`
    select
      ${store.dialect.nowMs} as now_ms,
      coalesce(max(count_floor), 0) as pruned,
      max(uses_broker) as uses_broker
    from ${store.table('replica_member')}
    where replica = ${replica}`)
  return {
    countFloor: Math.max(Number(row?.now_ms) * 1_000, Number(row?.pruned)),
    pruned: Number(row?.pruned),
    usesBroker: usesBroker(row?.uses_broker),
  }
}

/** Returns one of the times of `PeerTimes` for each peer, unless it is unknown or in the future. */
export async function readPeerTimes(
  on: Store | Transaction,
  column: (typeof INSTANTS)[number],
): Promise<Map<ReplicaId, number>> {
  const { table, dialect } = 'store' in on ? on.store : on
  const statement = sql`
    select replica, ${sql.ident(column)} as at_ms
    from ${table('replica_member')}
    where ${sql.ident(column)} <= ${dialect.nowMs}`
  const rows = await ('store' in on ? on.query(statement) : on.read(statement))
  return new Map(rows.map((row) => [String(row.replica), Number(row.at_ms)]))
}
