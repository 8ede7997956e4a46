/**
 * Reads the due sagas among which the scheduler chooses. A *lane* is an index range whose sagas are sorted by
 * due time, such as one urgency of one kind. The statements find the lanes with one index lookup each,
 * and read only their heads. Their cost therefore does not grow with the number of waiting sagas.
 *
 * @see https://wiki.postgresql.org/wiki/Loose_indexscan
 */

import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Store, Transaction } from '../../../store/store.ts'
import type { AnySaga } from '../definition.ts'
import { canRun } from '../journal/can-run.ts'
import { kindsAs } from '../journal/columns.ts'
import { mayMatch } from '../journal/mismatches.ts'
import { begunInWindow } from './rates.ts'
import { type Candidate, freeSlots, type Usage } from './scheduler.ts'

export interface Search {
  readonly owner: string
  /** The number of sagas that the runner can load. */
  readonly room: number
  /** Sagas with this many crashes are left out. */
  readonly crashesRefused: number
  /** The ids of sagas to leave out. */
  readonly locked: readonly string[]
  /** Locks the heads, so that competing runners read different ones. Each lock is a write. */
  readonly locksHeads?: boolean
}

/** Reads the heads of all urgencies of these kinds. Pass `limited` if they belong to that definition. */
export function readHeads(
  tx: Transaction,
  kinds: readonly string[],
  search: Search,
  limited?: AnySaga,
): Promise<Candidate[]> {
  const { store } = tx
  const heads = headsOf(store, sql`lanes`, IN_LANE, search)
  const lanes = lanesOf(store, kindsAs(store.dialect, kinds))
  return read(tx, sql`with recursive ${lanes} ${select(store, heads, search.room, limited)}`)
}

/**
 * PostgreSQL: selects and locks the most urgent sagas of one kind. The lanes come in descending order, and the
 * lateral join stops at the limit, so no other row is locked. The query `limit` runs first.
 */
export function lockMostUrgent(store: Store, kind: string, search: Search, limit: Sql): Sql {
  return sql`with recursive ${lanesOf(store, sql`(select cast(${kind} as text) as kind) as g`)}
    select s.id, s.begun, s.flow_key from ${headsOf(store, sql`lanes`, IN_LANE, { ...search, locksHeads: true })}
    limit (${limit})`
}

/** Defines `lanes`, with one row for each urgency of each kind in `given`. */
function lanesOf({ table }: Store, given: Sql): Sql {
  const below = (urgency: Sql) =>
    sql`(select urgency from ${table('saga')} where name = g.kind and urgency < ${urgency} and poll_at_ms is not null
      and priority >= 0 order by urgency desc limit 1)`
  return sql`lanes as (select g.kind, ${below(sql`100000`)} as urgency from ${given}
    union all select g.kind, ${below(sql`g.urgency`)} from lanes as g where g.urgency is not null)`
}

/** The last condition is always true, and selects the index `saga_urgency`. */
const IN_LANE = sql`name = lane.kind and urgency = lane.urgency and priority >= 0`

/** Reads the heads of all keys of a definition that are not at their limit. */
export function readHeadsOfKeys(
  tx: Transaction,
  saga: AnySaga,
  usage: Usage,
  search: Search,
): Promise<Candidate[]> {
  const { store } = tx
  const { concurrencyPerKey = Infinity, rate, held } = usage
  const waiting = sql`${store.table('saga')} where name = ${saga.name} and poll_at_ms is not null and flow_key is not null`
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
    free as (select urgency, flow_key from lanes as g where g.flow_key is not null and not (${store.dialect.isOneOf(sql`g.flow_key`, 'text', full)})
      and (g.urgency % 2 = 1 or ${begunInWindow(store, saga.name, rate, sql`g.flow_key`)} < ${rate?.limit ?? 1}))`
  const inLane = sql`name = ${saga.name} and urgency = lane.urgency and flow_key = lane.flow_key`
  const room = Math.min(search.room, freeSlots(usage), concurrencyPerKey)
  const heads = headsOf(store, sql`free`, inLane, { ...search, room })
  return read(tx, sql`with recursive ${lanes} ${select(store, heads, KEY_HEADS_MAX, saga)}`)
}

const KEY_HEADS_MAX = 2_000

/** A statement with `select *` would not be prepared. */
const COLUMNS = sql.raw(
  's.id, s.name, s.flow_key, s.urgency, s.poll_at_ms, s.place, s.begun, s.cancel, s.crashes',
)

/** Returns a FROM clause with the first due sagas of each lane, under the alias `s`. */
function headsOf(
  store: Store,
  lanes: Sql,
  inLane: Sql,
  { owner, room, crashesRefused, locked, locksHeads }: Search,
): Sql {
  const { dialect, table } = store
  const isUnlocked = locked.length > 0 ? sql` and not (${dialect.isOneOf(sql`s.id`, 'text', locked)})` : sql``
  // The subquery hides the limit. If the planner expected fewer rows than that, it would sort the whole lane.
  const first = sql`from ${table('saga')} as s where ${inLane} and ${canRun(store)}
    and ${mayMatch(store, owner)} and crashes < ${crashesRefused}${isUnlocked}
    order by poll_at_ms, place limit (select cast(${room} as integer))`
  return dialect.lateral
    ? sql`${lanes} as lane cross join lateral (select ${COLUMNS} ${first}${locksHeads ? dialect.forUpdate({ skipLocked: true }) : sql``}) as s`
    : sql`${lanes} as lane cross join ${table('saga')} as s on s.rowid in (select rowid ${first})`
}

/** `limit` applies to each definition, so that one definition cannot hide the others. */
function select(store: Store, heads: Sql, limit: number, limited: AnySaga | undefined): Sql {
  return sql`select ${COLUMNS},
      ${begunInWindow(store, limited?.name ?? '', limited?.options.rate, sql`s.flow_key`)} as used
    from (select ${COLUMNS}, row_number() over (partition by s.name order by s.urgency desc, s.poll_at_ms, s.place) as n from ${heads}) as s
    where n <= ${limit}`
}

interface StoredCandidate
  extends Record<'urgency' | 'poll_at_ms' | 'place' | 'begun' | 'cancel' | 'crashes' | 'used', unknown> {
  readonly id: string
  readonly name: string
  readonly flow_key: string | null
}

async function read(tx: Transaction, statement: Sql): Promise<Candidate[]> {
  return (await tx.query<StoredCandidate>(statement)).map((row) => ({
    id: row.id,
    name: row.name,
    key: row.flow_key ?? '',
    urgency: Number(row.urgency),
    dueAtMs: Number(row.poll_at_ms),
    place: Number(row.place),
    hasBegun: Number(row.begun) === 1,
    isCancelled: Number(row.cancel) === 1,
    crashes: Number(row.crashes),
    begunInWindow: Number(row.used),
  }))
}

/** Counts the sagas of a definition that are in the memory of any runner. */
export async function readUsage(tx: Transaction, { name, options }: AnySaga): Promise<Usage> {
  const rows = await tx.query<{ flow_key: string; n: unknown }>(
    sql`select flow_key, count(*) as n from ${tx.store.table('saga')}
      where name = ${name} and flow_key is not null and held_epoch is not null group by flow_key`,
  )
  return { ...options, held: new Map(rows.map(({ flow_key, n }) => [flow_key, Number(n)])) }
}
