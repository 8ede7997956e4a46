/** The statements that insert items. */

import { wakeAfter } from '../../store/orm/call-in.ts'
import { type Sql, type SqlValue, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { query, type Steps } from '../../store/transaction/steps.ts'
import { columns, columnsOf, rowsOf } from './columns.ts'
import { nextOrderNumber } from './ordered.ts'
import type { NewItem } from './rows.ts'
import { wakeRunner } from './wake-runners.ts'

/** These columns are stored as they are given. */
const GIVEN = [
  'id incarnation name epoch holder held_epoch priority place parent_id parent_incarnation retry_id',
  'input_hash input input_check context trace retention_ms failure_retention_ms kind work_key dedup_key dedup',
  'subject key_concurrency key_rate has_compensation is_unseen',
].join(' ')

export const START = columns(`${GIVEN} started_at_ms after_ms not_before_ms total_timeout_ms order_number`)

export function startValues(item: NewItem): SqlValue[] {
  return valuesAt(item, item.place, item.startedAtMs)
}

function valuesAt(item: NewItem, place: number, startedAtMs: number | null): SqlValue[] {
  return [
    item.id,
    item.incarnation,
    item.name,
    item.epoch,
    item.holder,
    item.heldEpoch,
    item.priority,
    place,
    item.parentId,
    item.parentIncarnation,
    item.retryId,
    item.inputHash,
    item.input,
    item.inputCheck,
    item.context,
    item.trace,
    item.retentionMs,
    item.failureRetentionMs,
    item.kind,
    item.key,
    item.uniqueKey ?? item.debounce?.key ?? null,
    item.uniqueKey !== null ? 'unique' : item.debounce ? 'debounce' : null,
    item.subject,
    item.keyConcurrency,
    item.keyRate,
    item.hasCompensation ? 1 : null,
    item.order === undefined ? null : Number(item.order.isUnseen),
    startedAtMs,
    item.delayMs,
    item.notBeforeMs,
    item.totalTimeoutMs,
    item.order?.number ?? null,
  ]
}

export const START_NAMES = sql`
  ${columnsOf(columns(GIVEN), '')}, phase, begun, claimed_at_ms, started_at_ms, due_at_ms, deadline_at_ms,
  is_ready, throttled_until_ms, is_behind, order_number`
const GIVEN_COLUMNS = columnsOf(columns(GIVEN))

/**
 * Selects the rows of new items, with the columns `START_NAMES`. The start time defaults to the current time
 * on the store's clock.
 *
 * The clock is read only once for the statement. With a second reading, an item could be due slightly after
 * its start, and would count as delayed. The items of one statement would also get different times, and
 * `place` only orders items whose times are equal.
 */
export function selectStarts(store: Store, from: Sql, throttledUntilMs?: Sql): Sql {
  const { nowMs, greatest } = store.dialect
  const startedAtMs = sql`coalesce(g.started_at_ms, clock.now_ms)`
  const dueAtMs = sql`${greatest}(${startedAtMs} + g.after_ms, coalesce(g.not_before_ms, 0))`
  const begun = sql`case when g.held_epoch is null then 0 else 1 end`
  const claimedAtMs = sql`case when g.held_epoch is not null then ${startedAtMs} end`
  const deadlineAtMs = sql`${dueAtMs} + g.total_timeout_ms`
  const untilMs = throttledUntilMs && sql`case when g.is_unseen is null then ${throttledUntilMs} end`
  const ifDue = untilMs ? sql`case when ${untilMs} is null then 1 else 2 end` : sql`1`
  const isReady = sql`case when ${dueAtMs} <= clock.now_ms then ${ifDue} else 0 end`
  const ifOrdered = (value: Sql) => sql`case when g.is_unseen is not null then ${value} end`
  const orderNumber = sql`coalesce(g.order_number, ${nextOrderNumber(store, sql`g.name`, sql`g.work_key`)})`
  return sql`
    select
      ${GIVEN_COLUMNS}, 'forward', ${begun}, ${claimedAtMs}, ${startedAtMs},
      case when g.is_unseen is null then ${dueAtMs} end,
      ${deadlineAtMs}, ${isReady}, ${untilMs ?? sql`cast(null as bigint)`}, ${ifOrdered(sql`1`)}, ${ifOrdered(orderNumber)}
    from ${from}
    cross join (select (select ${nowMs}) as now_ms) as clock
    where 1 = 1`
}

/**
 * If a batch is sent twice, the item's row already exists. The update changes nothing, but makes RETURNING
 * include that row. No row is returned if the id belongs to another item.
 */
const UNLESS_TAKEN = sql.raw(`on conflict (id) do update set incarnation = current.incarnation
  where current.incarnation = excluded.incarnation
  returning incarnation`)

/**
 * Returns an INSERT of new items. `rows` must be a table expression with the alias `g` and the columns in
 * `START`.
 */
export function insertStartsFrom(store: Store, rows: Sql): Sql {
  return sql`
    insert into ${store.table('work')} as current (${START_NAMES})
    ${selectStarts(store, rows)}
    ${UNLESS_TAKEN}`
}

/** Inserts items, except those whose id belongs to another item. Returns the incarnations of the inserted ones. */
export async function insertWork(tx: Transaction, items: readonly NewItem[]): Promise<ReadonlySet<number>> {
  const rows = await tx.query<{ incarnation: unknown }>(
    insertStartsFrom(tx.store, startRows(tx.store, items)),
  )
  for (const name of new Set(items.map((item) => item.name))) wakeAfter(tx, () => wakeRunner(tx.store, name))
  return new Set(rows.map((row) => Number(row.incarnation)))
}

/**
 * Inserts the items whose id and unique key are free, and returns their start times. If several items have
 * the same id or key, the first is inserted. Unlike `UNLESS_TAKEN`, this does not lock an existing item,
 * which would stay locked until the application's transaction ends.
 */
export function* insertUnlessTaken(
  tx: Transaction,
  items: readonly NewItem[],
  throttledUntilMs?: Sql,
): Steps<Map<NewItem, number>> {
  const { store } = tx
  const inserted = new Map<NewItem, number>()
  const isSorted = items.length > 1 && items.some(({ isNamed, uniqueKey }) => isNamed || uniqueKey !== null)
  // Items with the same due time and the same `place` run in the order in which they are stored. That is the
  // order of their inserts on SQLite, but PostgreSQL puts rows into the gaps that deleted rows have left.
  const needsPlaces = isSorted || store.dialect.name === 'postgres'
  const places = new Map(needsPlaces ? items.map((item, place) => [item, place]) : [])
  let nowMs: number | null = null
  for (const chunk of inChunks(isSorted ? inLockOrder(items) : items)) {
    // All chunks get the start time of the first. Items with equal times run in the order of `place`, which
    // is the caller's order.
    const given = chunk.map((item) =>
      valuesAt(item, item.order?.number ? item.place : (places.get(item) ?? 0), item.startedAtMs ?? nowMs),
    )
    const rows = yield* query<{ incarnation: unknown; started_at_ms: unknown }>(
      tx,
      sql`
        insert into ${store.table('work')} (${START_NAMES})
        ${selectStarts(store, rowsOf(store.dialect, 'g', START, given), throttledUntilMs)}
        on conflict do nothing
        returning incarnation, started_at_ms`,
    )
    const times = new Map(rows.map((row) => [Number(row.incarnation), Number(row.started_at_ms)]))
    for (const item of chunk)
      if (times.has(item.incarnation)) inserted.set(item, times.get(item.incarnation) as number)
    if (isSorted) nowMs ??= times.values().next().value ?? null
  }
  return inserted
}

/**
 * Sorts items by their unique key or id. An insert waits for any open transaction that has inserted the same
 * id or key. If all transactions insert in this order, they cannot deadlock.
 */
function inLockOrder(items: readonly NewItem[]): NewItem[] {
  const keyOf = ({ id, uniqueKey }: NewItem): string => uniqueKey ?? id
  return items.toSorted((a, b) => Number(keyOf(a) > keyOf(b)) - Number(keyOf(a) < keyOf(b)))
}

export function startRows({ dialect }: Store, items: readonly NewItem[]): Sql {
  return rowsOf(dialect, 'g', START, items.map(startValues))
}

const CHUNK_MAX = { rows: 2_000, characters: 16_000_000 }

/** Divides items into chunks that are small enough for one statement each. */
export function* inChunks(items: readonly NewItem[]): Generator<NewItem[]> {
  let [chunk, characters]: [NewItem[], number] = [[], 0]
  for (const item of items) {
    chunk.push(item)
    characters += item.input?.length ?? 0
    if (chunk.length < CHUNK_MAX.rows && characters < CHUNK_MAX.characters) continue
    yield chunk
    ;[chunk, characters] = [[], 0]
  }
  if (chunk.length > 0) yield chunk
}
