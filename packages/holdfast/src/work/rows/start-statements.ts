/** The statements that insert items. */

import { wakeAfter } from '../../store/orm/call-in.ts'
import { type Sql, type SqlValue, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { query, type Steps } from '../../store/transaction/steps.ts'
import { columns, columnsOf, rowsOf } from './columns.ts'
import type { NewItem } from './rows.ts'
import { wakeRunner } from './wake-runners.ts'

/** These columns are stored as they are given. */
const GIVEN = [
  'id incarnation name epoch holder held_epoch priority place parent_id parent_incarnation retry_id',
  'input_hash input input_check context retention_ms failure_retention_ms kind work_key dedup_key dedup',
].join(' ')

export const START = columns(`${GIVEN} started_at_ms after_ms not_before_ms total_timeout_ms`)

export function startValues(item: NewItem): SqlValue[] {
  return [
    item.id,
    item.incarnation,
    item.name,
    item.epoch,
    item.holder,
    item.heldEpoch,
    item.priority,
    item.place,
    item.parentId,
    item.parentIncarnation,
    item.retryId,
    item.inputHash,
    item.input,
    item.inputCheck,
    item.context,
    item.retentionMs,
    item.failureRetentionMs,
    item.kind,
    item.key,
    item.uniqueKey ?? item.debounce?.key ?? null,
    item.uniqueKey !== null ? 'unique' : item.debounce ? 'debounce' : null,
    item.startedAtMs,
    item.delayMs,
    item.notBeforeMs,
    item.totalTimeoutMs,
  ]
}

export const START_NAMES = sql`${columnsOf(columns(GIVEN), '')}, phase, begun, claimed_at_ms, started_at_ms, due_at_ms, deadline_at_ms, is_ready`
const GIVEN_COLUMNS = columnsOf(columns(GIVEN))

/**
 * Selects the rows of new items. The start time defaults to the current time on the store's clock. The clock is
 * read once for the statement: an item that is due after its start counts as delayed, and `place` orders only equal times.
 */
export function selectStarts({ dialect: { nowMs, greatest } }: Store, from: Sql): Sql {
  const startedAtMs = sql`coalesce(g.started_at_ms, clock.now_ms)`
  const dueAtMs = sql`${greatest}(${startedAtMs} + g.after_ms, coalesce(g.not_before_ms, 0))`
  return sql`select ${GIVEN_COLUMNS}, 'forward', case when g.held_epoch is null then 0 else 1 end,
    case when g.held_epoch is not null then ${startedAtMs} end, ${startedAtMs}, ${dueAtMs}, ${dueAtMs} + g.total_timeout_ms,
    case when ${dueAtMs} <= clock.now_ms then 1 else 0 end
    from ${from} cross join (select (select ${nowMs}) as now_ms) as clock where 1 = 1`
}

/**
 * If a batch is sent twice, the item's row already exists. The update changes nothing, but makes RETURNING
 * include that row. No row is returned if the id belongs to another item.
 */
const UNLESS_TAKEN = sql.raw(`on conflict (id) do update set incarnation = current.incarnation
  where current.incarnation = excluded.incarnation returning id, incarnation, started_at_ms`)

/** `rows` has the alias `g` and the columns `START`. */
export function insertStartsFrom(store: Store, rows: Sql): Sql {
  return sql`insert into ${store.table('work')} as current (${START_NAMES}) ${selectStarts(store, rows)} ${UNLESS_TAKEN}`
}

/** Inserts items and returns their start times by id. Omits ids that belong to other items. */
export async function insertWork(
  tx: Transaction,
  items: readonly NewItem[],
): Promise<ReadonlyMap<string, number>> {
  const rows = await tx.query<{ id: string; started_at_ms: unknown }>(
    insertStartsFrom(tx.store, startRows(tx.store, items)),
  )
  for (const { name } of items) wakeAfter(tx, () => wakeRunner(tx.store, name))
  return new Map(rows.map((row) => [row.id, Number(row.started_at_ms)]))
}

/**
 * Inserts the items whose id and unique key are free, and returns their start times. Of several with one id or key,
 * the first is inserted. Unlike `UNLESS_TAKEN`, this locks no existing item until the application's transaction ends.
 */
export function* insertUnlessTaken(tx: Transaction, items: readonly NewItem[]): Steps<Map<NewItem, number>> {
  const { store } = tx
  const inserted = new Map<NewItem, number>()
  const isSorted = items.length > 1 && items.some(({ isNamed, uniqueKey }) => isNamed || uniqueKey !== null)
  const places = new Map(items.map((item, place) => [item, isSorted ? place : 0]))
  let nowMs: number | null = null
  for (const chunk of inChunks(isSorted ? inLockOrder(items) : items)) {
    // With one time for all chunks, `place` keeps the order of the items.
    const given = chunk.map((item) => ({
      ...item,
      place: places.get(item) ?? 0,
      startedAtMs: item.startedAtMs ?? nowMs,
    }))
    const rows = yield* query<{ incarnation: unknown; started_at_ms: unknown }>(
      tx,
      sql`insert into ${store.table('work')} (${START_NAMES}) ${selectStarts(store, startRows(store, given))}
        on conflict do nothing returning incarnation, started_at_ms`,
    )
    const times = new Map(rows.map((row) => [Number(row.incarnation), Number(row.started_at_ms)]))
    for (const item of chunk)
      if (times.has(item.incarnation)) inserted.set(item, times.get(item.incarnation) as number)
    if (isSorted) nowMs ??= times.values().next().value ?? null
  }
  return inserted
}

/** An insert waits for an open transaction with the same id or key. Transactions that insert in one order cannot deadlock. */
function inLockOrder(items: readonly NewItem[]): NewItem[] {
  const keyOf = ({ id, uniqueKey }: NewItem): string => uniqueKey ?? id
  return items.toSorted((a, b) => Number(keyOf(a) > keyOf(b)) - Number(keyOf(a) < keyOf(b)))
}

export function startRows({ dialect }: Store, items: readonly NewItem[]): Sql {
  return rowsOf(dialect, 'g', START, items.map(startValues))
}

const CHUNK_MAX = { rows: 2_000, characters: 16_000_000 }

/** Divides items into the rows of single statements. */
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
