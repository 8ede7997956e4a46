/**
 * Reads the *candidates*: the due items among which the scheduler chooses. A *lane* is an index range whose
 * items are sorted by due time. It has the items of one kind with the same value in the `urgency` column, and
 * may be narrowed to one key. The urgency is an item's effective priority: it also reflects whether the item
 * has begun or was cancelled. A lane's first items are its *heads*. The statements find the lanes with one
 * index lookup each, and read only their heads. Their cost therefore does not grow with the number of waiting
 * items.
 *
 * If all heads of a kind belong to keys that are at their limit, the claim *walks* the keys: it reads the
 * heads of one key after another. The walk must not visit a key whose items are due next week, so it covers
 * only *ready* items (the column `is_ready`). An item is ready if it was due at its start. `markReady` marks
 * the other items once they are due, but only when a claim needs that. The walk also leaves out the
 * items that wait long for the rate of their key (throttled.ts). A lane that is not narrowed to one key
 * contains all items, whether or not they are ready.
 *
 * @see https://wiki.postgresql.org/wiki/Loose_indexscan
 */

import { constantLimit, evaluatedOnce, hiddenLimit, unindexed } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import type { ResolvedDefinition } from '../definition/definition.ts'
import { canRun } from '../rows/can-run.ts'
import { columns, rowsOf } from '../rows/columns.ts'
import { inIndex } from '../rows/conditions.ts'
import { selectHeldWork } from '../rows/holders.ts'
import { LIMIT_MAX, limitOfKey, selectKeyLimit } from '../rows/key-limits.ts'
import { mayMatch } from '../rows/mismatches.ts'
import type { DueKind } from './poll.ts'
import {
  hasRate,
  hasRatedRetries,
  hasRoomInWindow,
  isRatedUrgency,
  isThrottled,
  isThrottledOfKey,
  isWithinRateOfKey,
  retriesHoldTheirKey,
  usedInWindow,
} from './rates.ts'
import { type Candidate, freeSlots, type Usage } from './scheduler.ts'

/**
 * The maximum number of due items of a kind that a claim reads in due order. If too few of them are allowed
 * to run, the claim searches key by key instead.
 */
export const DEEP_HEAD = 200
/**
 * The key-by-key search stops after this many keys that are below their limits. The next search continues at
 * the last of them.
 */
const KEYS_MAX = 200
const KEY_HEADS_MAX = 2_000
const MARKED_MAX = 5_000
/** An upper bound that is greater than every value in the `urgency` column. */
const TOP = sql`100000`

export interface Search {
  readonly owner: string
  /** The number of items to read from each lane (the index range of one kind and priority). */
  readonly room: number
  /** Items with at least this many crashes are left out. */
  readonly crashThreshold: number
  /** The ids of items to leave out. */
  readonly locked: readonly string[]
  /**
   * If true, the read locks the items that it returns, so that competing runners read different items. That
   * is not the default, because each row lock is a write.
   */
  readonly locksHeads?: boolean
}

type Wanted = Pick<Search, 'owner' | 'crashThreshold' | 'locked'>

type Kind = Pick<DueKind, 'name' | 'sinceMs'>

/**
 * Reads the first due items of each priority of these kinds. For a kind with limits, pass only that kind, and
 * its definition as `limited`.
 */
export function readHeads(
  tx: Transaction,
  kinds: readonly Kind[],
  search: Search,
  limited?: ResolvedDefinition,
): Promise<Candidate[]> {
  const { store } = tx
  const heads = headsOf(store, sql`lanes`, sql`${IN_LANE} and ${isWanted(store, search)}`, search)
  return read(
    tx,
    sql`
    with recursive ${lanesOf(store, kinds)}
    ${select(store, heads, search.room, limited)}`,
  )
}

/**
 * PostgreSQL: a lateral subquery that selects and locks the most urgent items of the kind `u.kind` that are
 * due at `u.due_at_ms` or later. `limit` is a subquery that returns how many items to select, and it runs
 * before any item is locked. The index ranges are read from the highest priority down, and the join stops at
 * the limit, so no other row is locked.
 */
export function lockMostUrgent(store: Store, search: Wanted, limit: Sql, minRank: Sql): Sql {
  const lanes = sql`(select kind, since_ms, urgency from lanes where urgency / 2 >= ${minRank})`
  const heads = headsOf(store, lanes, sql`${IN_LANE} and ${isWanted(store, search)}`, {
    room: sql`u.quota`,
    locksHeads: true,
  })
  return sql`
    with recursive ${lanesFrom(store, KIND_OF_QUOTA)}
    select s.id, s.begun, s.urgency, s.work_key
    from ${heads}
    limit (${limit})`
}

/**
 * Like `lockMostUrgent`, but walks the keys, and locks the heads of each key that is below its limit. Selects
 * nothing if the scheduler might choose differently: if there are more such keys than slots, or if
 * `needsScheduler` holds.
 *
 * The heads are chosen first, and locked afterwards. If another runner has claimed a head since this
 * statement's snapshot, a locking scan would move on to the next item of its key. That item would then overtake
 * the head, if the head has been released again.
 */
export function lockHeadsOfKeys(store: Store, search: Wanted, limit: Sql): Sql {
  const room = sql`u.concurrency_per_key - cardinality(array_positions(u.keys, work_key))`
  const heads = headsOf(store, sql`free`, sql`${inLaneOfKey(sql`u.kind`)} and ${isWanted(store, search)}`, {
    room: sql`least(lane.room, u.quota)`,
  })
  const byUrgency = sql`order by s.urgency desc, s.poll_at_ms, s.place`
  // A key has one lane for each urgency, and these lanes share its room.
  const ranked = sql`
    select ${COLUMNS}, lane.room, row_number() over (partition by s.work_key ${byUrgency}) as n
    from ${heads}
    where (select count(*) from free) <= u.quota
      and not ${needsScheduler(store)}`
  const chosen = sql`select ${COLUMNS} from (${ranked}) as s where n <= room ${byUrgency} limit (${limit})`
  const lockIfUnchanged = sql`
    select 1
    from ${store.table('work')} as head
    where head.id = s.id
      and ${unindexed(sql`head.poll_at_ms = s.poll_at_ms and head.urgency = s.urgency`)}
    ${store.dialect.forUpdate({ skipLocked: true })}`
  return sql`
    with recursive ${keysOf(store, sql`u.kind`, '')},
    ${lanesFrom(store, KIND_OF_QUOTA)},
    free as (
      select urgency, work_key, ${room} as room
      from keys
      where work_key is not null
        and ${room} > 0
      ${hiddenLimit(sql`u.quota + 1`)}
    )
    select s.id, s.begun, s.urgency, s.work_key
    from (${chosen}) as s
    cross join lateral (${lockIfUnchanged}) as locked`
}

const KIND_OF_QUOTA = sql`(select u.kind, u.due_at_ms) as g`

/**
 * Returns the condition that the kind `u.kind` has a due item that a walk would miss: one that is not ready, has
 * no key, or bypasses its limits because it was cancelled. For the last two, it reads as far into each of the
 * `lanes` as the scheduler does.
 */
function needsScheduler(store: Store): Sql {
  const unready = sql`select 1 from ${unreadyFrom(store, sql`u.kind`)} order by poll_at_ms limit 1`
  const throttled = sql`select 1 from ${store.table('work')} where ${isThrottled(sql`u.kind`)} limit 1`
  const isDue = sql`poll_at_ms <= ${evaluatedOnce(store.dialect.nowMs)}`
  const heads = headsOf(store, sql`lanes`, sql`${IN_LANE} and ${isDue}`, { room: DEEP_HEAD })
  const keylessOrCancelled = sql`select 1 from ${heads} where s.work_key is null or s.cancel = 1 limit 1`
  return sql`(coalesce((${unready}), (${throttled}), (${keylessOrCancelled})) is not null)`
}

/**
 * Selects the highest rank among the due items of these kinds. The rank is an item's priority, or a higher
 * number if the item was cancelled, has timed out or must run its `onFailure`. See `rankOf` in scheduler.ts.
 */
export function selectTopRank(store: Store, kinds: readonly Kind[], search: Wanted): Sql {
  const heads = headsOf(store, sql`lanes`, sql`${IN_LANE} and ${isWanted(store, search)}`, { room: 1 })
  return sql`with recursive ${lanesOf(store, kinds)} select max(s.urgency / 2) as rank from ${heads}`
}

const KIND = columns('kind due_at_ms')

function lanesOf(store: Store, kinds: readonly Kind[]): Sql {
  const rows = kinds.map(({ name, sinceMs }) => [name, sinceMs])
  return lanesFrom(store, rowsOf(store.dialect, 'g', KIND, rows))
}

/**
 * Defines the recursive table `lanes`. For each kind, it has one row per distinct value of the `urgency`
 * column (the effective priority), highest first. `given` is a table expression that lists the kinds, and
 * must have the alias `g` and the columns in `KIND`.
 */
function lanesFrom({ table }: Store, given: Sql): Sql {
  const below = (urgency: Sql) =>
    sql`(
      select urgency
      from ${table('work')}
      where name = g.kind
        and urgency < ${urgency}
        and ${inIndex('urgency')}
      order by urgency desc
      limit 1
    )`
  // The first SELECT finds each kind's highest value of `urgency`. The recursive SELECT finds the next lower
  // value.
  return sql`
    lanes as (
      select g.kind, g.due_at_ms as since_ms, ${below(TOP)} as urgency
      from ${given}
      union all
      select g.kind, g.since_ms, ${below(sql`g.urgency`)}
      from lanes as g
      where g.urgency is not null
    )`
}

/**
 * Matches the items with the kind and the `urgency` value of the row `lane`. Skips those that are due before
 * `since_ms`, the earliest due time that the poll has seen. Items that have begun (their `urgency` is odd)
 * are never skipped: one may have been released since the poll, and a later item of its key would overtake
 * it.
 */
const IN_LANE = sql`
  name = lane.kind
  and urgency = lane.urgency
  and ${inIndex('urgency')}
  and poll_at_ms >= case when lane.urgency % 2 = 1 then 0 else lane.since_ms end`

/**
 * Sets `is_ready` for a batch of the items of a kind that have become due, so that `readHeadsOfKeys` finds
 * them. Skips locked rows.
 */
export async function markReady(tx: Transaction, name: string): Promise<void> {
  const { table, dialect } = tx.store
  const due = sql`
    select id
    from ${unreadyFrom(tx.store, name)}
    order by poll_at_ms
    ${constantLimit(MARKED_MAX)}
    ${dialect.forUpdate({ skipLocked: dialect.skipLocked })}`
  await tx.execute(sql`update ${table('work')} set is_ready = 1 where ${isAmong(tx.store, due)}`)
}

/** Matches the items whose ids `query` selects. With a join on the id, PostgreSQL could read the whole table. */
export function isAmong({ dialect }: Store, query: Sql): Sql {
  return dialect.name === 'postgres' ? sql`id = any(array(${query}))` : sql`id in (${query})`
}

function unreadyFrom({ table, dialect }: Store, name: string | Sql): Sql {
  return sql`
    ${table('work')}
    where name = ${name}
      and ${inIndex('unready')}
      and poll_at_ms <= ${evaluatedOnce(dialect.nowMs)}`
}

/**
 * Visits the keys in order from `firstKey` on, and reads the first due items of each key that is not in `full`
 * or at its rate. If it stops after `KEYS_MAX` keys, `lastKey` is the last of them.
 */
export async function readHeadsOfKeys(
  tx: Transaction,
  definition: ResolvedDefinition,
  usage: Usage,
  search: Search,
  { full, firstKey }: { readonly full: readonly string[]; readonly firstKey: string },
): Promise<{ heads: Candidate[]; lastKey: string | undefined }> {
  const { store } = tx
  const room = Math.min(search.room, freeSlots(usage), limitOfKey(usage.concurrencyPerKey, LIMIT_MAX))
  const where = sql`${inLaneOfKey(definition.name)} and ${isWanted(store, search)}`
  const walk = sql`with recursive ${freeKeysOf(store, definition, full, firstKey)}`
  const throttled = sql`
    select 1
    from ${store.table('work')}
    where ${isThrottledOfKey(store, definition.name, sql`g.work_key`)}
    limit 1`
  const inOrder = sql`(
    select urgency, work_key
    from free as g
    where not ${isRatedUrgency(definition, sql`g.urgency`)} or (${throttled}) is null
  )`
  const heads = headsOf(store, usage.ratePerKey ? inOrder : sql`free`, where, { ...search, room })
  // `walked` always has one row, so the query returns `last_key` even if it finds no items.
  const rows = await tx.query<StoredCandidate & { last_key: string | null }>(
    sql`
      ${walk}
      select ${COLUMNS}, s.is_rated, s.used, s.is_behind_retry, s.key_concurrency, s.key_rate, walked.last_key
      from (select case when count(*) = ${KEYS_MAX} then max(work_key) end as last_key from free) as walked
      left join (${select(store, heads, KEY_HEADS_MAX, definition)}) as s on true`,
  )
  return {
    heads: rows.filter(({ id }) => id !== null).map(toCandidate),
    lastKey: rows[0]?.last_key ?? undefined,
  }
}

/**
 * Defines the table `free`, with up to `KEYS_MAX` pairs of an `urgency` value and a key that have ready
 * items. It omits the keys in `full`, which are at their `concurrencyPerKey`, and the keys that have used up
 * their rate.
 */
export function freeKeysOf(
  store: Store,
  definition: ResolvedDefinition,
  full: readonly string[],
  firstKey: string,
): Sql {
  const isFull = store.dialect.isOneOf(sql`g.work_key`, 'text', full)
  return sql`
    ${keysOf(store, definition.name, firstKey)},
    free as (
      select urgency, work_key
      from keys as g
      where g.work_key is not null
        and not (${isFull})
        and ${isWithinRateOfKey(store, definition, sql`g`)}
      ${constantLimit(KEYS_MAX)}
    )`
}

/** Defines the table `keys`, with the pairs of an `urgency` value and a key that have ready items. */
export function keysOf(store: Store, name: string | Sql, firstKey: string): Sql {
  const ready = sql`${store.table('work')} where name = ${name} and ${inIndex('ready')}`
  const below = (urgency: Sql) =>
    sql`(select urgency from ${ready} and urgency < ${urgency} order by urgency desc limit 1)`
  const key = (range: Sql) =>
    sql`(select work_key from ${ready} and urgency = g.urgency and ${range} order by work_key limit 1)`
  const firstOfKeys = key(sql`work_key >= ${firstKey}`)
  const nextKey = key(sql`work_key > g.work_key`)
  // `urgencies` lists the distinct values of the `urgency` column among the ready items, and `keys` lists the
  // keys for each value. Each row costs one index lookup.
  return sql`
    urgencies as (
      select ${below(TOP)} as urgency
      union all
      select ${below(sql`g.urgency`)}
      from urgencies as g
      where g.urgency is not null
    ),
    keys as (
      select g.urgency, ${firstOfKeys} as work_key
      from urgencies as g
      where g.urgency is not null
      union all
      select g.urgency, ${nextKey}
      from keys as g
      where g.work_key is not null
    )`
}

export function inLaneOfKey(name: string | Sql): Sql {
  return sql`name = ${name} and urgency = lane.urgency and work_key = lane.work_key and ${inIndex('ready')}`
}

/**
 * Returns queries for `drain`. At least one of them finds a row if a claim with a free slot could take an
 * item of this kind within `withinMs`. They read only the first due items, as a claim does, so a drain does
 * not scan a long backlog that waits for its rate.
 */
export function selectClaimable(store: Store, given: ResolvedDefinition, withinMs: number): Sql[] {
  const { name } = given
  const isDue = canRun(store, { withinMs })
  if (!hasRate(given))
    return [
      sql`select 1 from ${store.table('work')} as s where name = ${name} and ${inIndex('poll')} and ${isDue}`,
    ]
  // Shorten the rates' windows, so that a window that ends within `withinMs` counts as over.
  const [rate, ratePerKey] = [given.options.rate, given.options.ratePerKey].map(
    (one) => one && { ...one, perMs: one.perMs - withinMs },
  )
  const definition = { ...given, options: { ratePerKey } }
  const kindHasRoom = hasRoomInWindow(store, name, rate)
  const keyHasRoom = hasRoomInWindow(store, name, ratePerKey, sql`s.work_key`)
  const dueHeads = headsOf(store, sql`lanes`, sql`${IN_LANE} and ${isDue}`, {
    room: ratePerKey ? DEEP_HEAD : 1,
  })
  const heads = sql`
    with recursive ${lanesOf(store, [{ name, sinceMs: 0 }])}
    select 1
    from ${dueHeads}
    where not ${isRatedUrgency(definition, sql`s.urgency`)}
      or (${kindHasRoom} and ${keyHasRoom})`
  if (ratePerKey === undefined) return [heads]
  const dueHeadsOfKeys = headsOf(store, sql`free`, sql`${inLaneOfKey(name)} and ${isDue}`, { room: 1 })
  // The first due items may all belong to keys that have reached their rate limit. So also look at the other
  // keys, at due items that `markReady` has not marked yet, and at throttled items.
  return [
    heads,
    sql`
      with recursive ${freeKeysOf(store, definition, [], '')}
      select 1
      from ${dueHeadsOfKeys}
      where ${kindHasRoom}`,
    sql`select 1 from ${unreadyFrom(store, name)} and ${kindHasRoom}`,
    sql`
      select 1
      from ${store.table('work')} as s
      where ${isThrottled(name)} and ${isDue} and ${kindHasRoom} and ${keyHasRoom}`,
  ]
}

/**
 * The columns of a candidate. They are listed, because the store does not prepare a statement with
 * `select *`.
 */
const COLUMNS = sql.raw(
  's.id, s.incarnation, s.name, s.work_key, s.urgency, s.poll_at_ms, s.place, s.begun, s.cancel, s.crashes',
)

function isWanted(store: Store, { owner, crashThreshold, locked }: Wanted): Sql {
  const isUnlocked =
    locked.length > 0 ? sql` and not ${unindexed(store.dialect.isOneOf(sql`s.id`, 'text', locked))}` : sql``
  return sql`${canRun(store)} and ${mayMatch(store, owner)} and crashes < ${crashThreshold}${isUnlocked}`
}

/** Returns a FROM clause with the first items of each lane that meet `where`, under the alias `s`. */
export function headsOf(
  { dialect, table }: Store,
  lanes: Sql,
  where: Sql,
  { room, locksHeads }: Pick<Search, 'locksHeads'> & { readonly room: number | Sql },
): Sql {
  const first = sql`from ${table('work')} as s where ${where} order by poll_at_ms, place ${hiddenLimit(room)}`
  const locking = locksHeads ? dialect.forUpdate({ skipLocked: true }) : sql``
  return dialect.lateral
    ? sql`${lanes} as lane cross join lateral (select ${COLUMNS} ${first}${locking}) as s`
    : sql`${lanes} as lane cross join ${table('work')} as s on s.rowid in (select rowid ${first})`
}

/**
 * Selects the most urgent of `heads`, with the facts that the scheduler needs. `limit` applies to each kind,
 * so that one kind cannot hide the others.
 */
function select(store: Store, heads: Sql, limit: number, limited: ResolvedDefinition | undefined): Sql {
  const isRated = limited && hasRate(limited) ? isRatedUrgency(limited, sql`s.urgency`) : sql`false`
  const isBehind = limited && retriesHoldTheirKey(limited) ? isBehindRetry(store) : sql`false`
  // Rate-limited retries have no precedence over new jobs, but they sort first here. Retries and new jobs
  // therefore get `limit` rows each, so that a large number of retries cannot crowd out the new jobs.
  const group = limited && hasRatedRetries(limited) ? sql`s.name, s.begun` : sql`s.name`
  const { concurrencyPerKey, ratePerKey } = limited?.options ?? {}
  const name = limited?.name ?? ''
  return sql`
    select ${COLUMNS},
      case when ${isRated} then 1 else 0 end as is_rated,
      case when ${isBehind} then 1 else 0 end as is_behind_retry,
      ${selectKeyLimit(store, name, concurrencyPerKey, 'key_concurrency', sql`s.work_key`)} as key_concurrency,
      ${selectKeyLimit(store, name, ratePerKey?.limit, 'key_rate', sql`s.work_key`)} as key_rate,
      ${usedInWindow(store, name, ratePerKey, sql`s.work_key`)} as used
    from (
      select ${COLUMNS},
        row_number() over (partition by ${group} order by s.urgency desc, s.poll_at_ms, s.place) as n
      from ${heads}
    ) as s
    where n <= ${limit}`
}

/**
 * Returns the condition that the job `s` must wait for a retry: `s` has not begun, and a job with the same
 * key and priority is due for its next attempt. Call `markReady` first.
 *
 * All jobs without a key are treated as if they shared one key. They need a separate lookup, because the
 * index of ready items omits them.
 */
function isBehindRetry({ table, dialect }: Store): Sql {
  const retries = sql`
    select 1
    from ${table('work')}
    where name = s.name
      and urgency = s.urgency + 1`
  const ofKey = sql`${retries} and ${inIndex('ready')} and work_key = s.work_key`
  const withoutKey = sql`
    ${retries}
    and ${inIndex('urgency')}
    and poll_at_ms <= ${evaluatedOnce(dialect.nowMs)}
    and work_key is null`
  return sql`
    s.begun = 0
    and case when s.work_key is null then (${withoutKey} limit 1) else (${ofKey} limit 1) end is not null`
}

interface StoredCandidate
  extends Record<
    | 'incarnation'
    | 'urgency'
    | 'poll_at_ms'
    | 'place'
    | 'begun'
    | 'cancel'
    | 'crashes'
    | 'is_rated'
    | 'used'
    | 'key_concurrency'
    | 'key_rate'
    | 'is_behind_retry',
    unknown
  > {
  readonly id: string
  readonly name: string
  readonly work_key: string | null
}

async function read(tx: Transaction, statement: Sql): Promise<Candidate[]> {
  return (await tx.query<StoredCandidate>(statement)).map(toCandidate)
}

function toCandidate(row: StoredCandidate): Candidate {
  return {
    id: row.id,
    incarnation: Number(row.incarnation),
    name: row.name,
    key: row.work_key ?? '',
    urgency: Number(row.urgency),
    dueAtMs: Number(row.poll_at_ms),
    place: Number(row.place),
    hasBegun: Number(row.begun) === 1,
    isCancelled: Number(row.cancel) === 1,
    crashes: Number(row.crashes),
    isRated: Number(row.is_rated) === 1,
    usedByKey: Number(row.used),
    keyConcurrency: limitOrNull(row.key_concurrency),
    keyRate: limitOrNull(row.key_rate),
    isBehindRetry: Number(row.is_behind_retry) === 1,
  }
}

function limitOrNull(stored: unknown): number | null {
  return stored === null ? null : Number(stored)
}

/**
 * Returns how many items of this kind are held by all runners together, per key, and how many more claims the
 * kind's rate limit allows in the current window.
 */
export async function readUsage(tx: Transaction, { name, options }: ResolvedDefinition): Promise<Usage> {
  const held = selectHeldWork(tx.store, sql`coalesce(work_key, '') as work_key`, sql`name = ${name}`)
  const { rate, concurrencyPerKey } = options
  const limit = selectKeyLimit(tx.store, name, concurrencyPerKey, 'key_concurrency', sql`held.work_key`)
  const [rows, [window]] = await Promise.all([
    tx.query<{ work_key: string; n: unknown; key_limit: unknown }>(
      sql`select work_key, count(*) as n, ${limit} as key_limit from (${held}) as held group by work_key`,
    ),
    rate ? tx.query<{ used: unknown }>(sql`select ${usedInWindow(tx.store, name, rate)} as used`) : [],
  ])
  return {
    ...options,
    held: new Map(rows.map(({ work_key, n }) => [work_key, Number(n)])),
    storedConcurrency: new Map(rows.map(({ work_key, key_limit }) => [work_key, limitOrNull(key_limit)])),
    leftInWindow: (rate?.limit ?? Infinity) - Number(window?.used ?? 0),
  }
}
