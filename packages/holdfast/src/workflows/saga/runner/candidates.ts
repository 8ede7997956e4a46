/**
 * Reads the due sagas among which the scheduler chooses. A *lane* is an index range whose sagas are sorted by
 * due time, such as one urgency of one partition. The statements find the lanes with one index lookup each,
 * and read only their heads. Their cost therefore does not grow with the number of waiting sagas.
 *
 * @see https://wiki.postgresql.org/wiki/Loose_indexscan
 */
import { FLOOR_MARGIN_MS, fromFloor } from '../../../primitives/worker/due-floor.ts'
import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Store, Transaction } from '../../../store/store.ts'
import type { AnySaga } from '../definition.ts'
import { isFirstOfKey } from '../journal/debounce.ts'
import { stoppingPartitions } from './pass-on.ts'
import { begunInWindow } from './rates.ts'
import { type Candidate, freeSlots, type Usage } from './schedule.ts'

export interface Search {
  /** See due-floor.ts. */
  readonly floorMs?: number | undefined
  /** The number of sagas that the runner can load. */
  readonly room: number
  /** Sagas with this many crashes are left out. */
  readonly crashesRefused: number
  /** True if a definition has `debounce`. Other runners are spared the condition. */
  readonly hasDebounce: boolean
  /** The ids of sagas to leave out. */
  readonly locked: readonly string[]
}

/** Reads the heads of all urgencies of these partitions. Pass `limited` if they belong to that definition. */
export function readHeads(
  tx: Transaction,
  partitions: readonly string[],
  search: Search,
  limited?: AnySaga,
): Promise<Candidate[]> {
  const { dialect, table } = tx.store
  const given = dialect.rowsAs(
    'g',
    [{ name: 'part', type: 'text' }],
    partitions.map((name) => [name]),
  )
  const below = (urgency: Sql) =>
    sql`(select urgency from ${table('saga')} where partition_name = g.part and urgency < ${urgency} and poll_at_ms is not null${fromFloor(tx.store, sql`poll_at_ms`, search.floorMs)}
      order by urgency desc limit 1)`
  const lanes = sql`lanes as (select g.part, ${below(sql`100000`)} as urgency from ${given}
    union all select g.part, ${below(sql`g.urgency`)} from lanes as g where g.urgency is not null)`
  // A stopping runner loads nothing, so no slot must stay free for its sagas.
  const isOpen = limited ? sql` and lane.part not in ${stoppingPartitions(tx.store, limited.name)}` : sql``
  const inLane = sql`partition_name = lane.part and urgency = lane.urgency${isOpen}`
  const heads = headsOf(tx.store, sql`lanes`, inLane, search)
  return read(
    tx,
    sql`with recursive ${lanes} ${select(tx.store, heads, search.room * (limited ? partitions.length : 1), limited)}`,
  )
}

/** Reads the heads of all keys of a definition that are not at their limit. */
export function readHeadsOfKeys(
  tx: Transaction,
  saga: AnySaga,
  usage: Usage,
  search: Search,
): Promise<Candidate[]> {
  const { store } = tx
  const { concurrencyPerKey = Infinity, rate, held } = usage
  const waiting = sql`${store.table('saga')} where name = ${saga.name} and poll_at_ms is not null and flow_key is not null${fromFloor(store, sql`poll_at_ms`, search.floorMs)}`
  const below = (urgency: Sql) =>
    sql`(select urgency from ${waiting} and urgency < ${urgency} order by urgency desc limit 1)`
  const key = (after: Sql) =>
    sql`(select flow_key from ${waiting} and urgency = g.urgency${after} order by flow_key limit 1)`
  const full = [...held].filter(([, count]) => count >= concurrencyPerKey).map(([name]) => name)
  // An odd urgency means that the saga has begun, so the rate does not apply.
  const lanes = sql`urgencies as (select ${below(sql`100000`)} as urgency
      union all select ${below(sql`g.urgency`)} from urgencies as g where g.urgency is not null),
    lanes as (select g.urgency, ${key(sql``)} as flow_key from urgencies as g where g.urgency is not null
      union all select g.urgency, ${key(sql` and flow_key > g.flow_key`)} from lanes as g where g.flow_key is not null),
    free as (select * from lanes as g where g.flow_key is not null and not (${store.dialect.isOneOf(sql`g.flow_key`, 'text', full)})
      and (g.urgency % 2 = 1 or ${begunInWindow(store, saga.name, rate, sql`g.flow_key`)} < ${rate?.limit ?? 1}))`
  const inLane = sql`name = ${saga.name} and urgency = lane.urgency and flow_key = lane.flow_key
    and partition_name not in ${stoppingPartitions(store, saga.name)}`
  const room = Math.min(search.room, freeSlots(usage), concurrencyPerKey)
  const heads = headsOf(store, sql`free`, inLane, { ...search, room })
  return read(tx, sql`with recursive ${lanes} ${select(store, heads, KEY_HEADS_MAX, saga)}`)
}

const KEY_HEADS_MAX = 2_000

/** Returns a FROM clause with the first due sagas of each lane, under the alias `s`. */
function headsOf(
  store: Store,
  lanes: Sql,
  inLane: Sql,
  { room, crashesRefused, hasDebounce, locked, floorMs }: Search,
): Sql {
  const { dialect, table } = store
  const isFirst = hasDebounce ? sql` and ${isFirstOfKey(store)}` : sql``
  const isUnlocked = locked.length > 0 ? sql` and not (${dialect.isOneOf(sql`s.id`, 'text', locked)})` : sql``
  // The subquery hides the limit. If the planner expected fewer rows than that, it would sort the whole lane.
  const first = sql`from ${table('saga')} as s where ${inLane}${fromFloor(store, sql`poll_at_ms`, floorMs)} and poll_at_ms <= (select ${dialect.nowMs}) and crashes < ${crashesRefused}${isFirst}${isUnlocked}
    order by poll_at_ms limit (select cast(${room} as integer))`
  return dialect.lateral
    ? sql`${lanes} as lane cross join lateral (select * ${first}) as s`
    : sql`${lanes} as lane cross join ${table('saga')} as s on s.rowid in (select rowid ${first})`
}

/** `limit` applies to each definition, so that one definition cannot hide the others. */
function select(store: Store, heads: Sql, limit: number, limited: AnySaga | undefined): Sql {
  return sql`select s.id, s.name, s.partition_name, s.flow_key, s.urgency, s.poll_at_ms, s.begun, s.cancel, s.crashes,
      ${begunInWindow(store, limited?.name ?? '', limited?.options.rate, sql`s.flow_key`)} as used
    from (select s.*, row_number() over (partition by s.name order by s.urgency desc, s.poll_at_ms) as place from ${heads}) as s
    where place <= ${limit}`
}

interface StoredCandidate
  extends Record<'urgency' | 'poll_at_ms' | 'begun' | 'cancel' | 'crashes' | 'used', unknown> {
  readonly id: string
  readonly name: string
  readonly partition_name: string
  readonly flow_key: string | null
}

async function read(tx: Transaction, statement: Sql): Promise<Candidate[]> {
  return (await tx.query<StoredCandidate>(statement)).map((row) => ({
    id: row.id,
    name: row.name,
    partition: row.partition_name,
    key: row.flow_key ?? '',
    urgency: Number(row.urgency),
    dueAtMs: Number(row.poll_at_ms),
    hasBegun: Number(row.begun) === 1,
    isCancelled: Number(row.cancel) === 1,
    crashes: Number(row.crashes),
    begunInWindow: Number(row.used),
  }))
}

/**
 * Counts the sagas of a definition that are in the memory of any runner. `floors` remembers the earliest
 * `held_at_ms` that the next count must read. The caller has locked the limits, so no earlier time can commit later.
 */
export async function readUsage(
  tx: Transaction,
  { name, options }: AnySaga,
  floors?: Map<string, number>,
): Promise<Usage> {
  const { table, dialect } = tx.store
  const floorMs = floors?.get(name)
  const isRecent = floorMs
    ? sql` and held_at_ms >= (select case when ${dialect.nowMs} >= ${floorMs + FLOOR_MARGIN_MS} then ${floorMs}::bigint else 0 end)`
    : sql``
  const rows = await tx.query<{ flow_key: string; n: unknown; first_ms: unknown }>(
    sql`select flow_key, count(*) as n, min(coalesce(held_at_ms, 0)) as first_ms from ${table('saga')}
      where name = ${name} and flow_key is not null and held_epoch is not null${isRecent} group by flow_key
      union all select '', 0, ${dialect.nowMs}`,
  )
  floors?.set(name, Math.max(0, Math.min(...rows.map((row) => Number(row.first_ms))) - FLOOR_MARGIN_MS))
  const held = rows.filter(({ n }) => Number(n) > 0)
  return { ...options, held: new Map(held.map(({ flow_key, n }) => [flow_key, Number(n)])) }
}
