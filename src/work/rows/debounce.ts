/**
 * Debounce: a burst of starts with one key runs one item, with the latest input.
 *
 * The unique index `work_dedup` allows one *open* item per key: it has not `begun`, and its burst is not
 * closed. A start inserts that item or updates it. If a start races with the runner that claims the item, the
 * row lock decides:
 * - If the start is first, the runner skips the locked row. After the commit, it checks the due time again.
 * - If the runner is first, the row no longer conflicts, so the start inserts a new item.
 *
 * On a busy key, the row may be locked by one start after another, so the runner would never get it. A start
 * therefore *closes* the burst once `maxDelayMs` has passed, and later starts leave that row alone. A burst
 * is closed only if all earlier items of the key have finished. Otherwise, while the workers are down, a new
 * item would pile up every `maxDelayMs`.
 *
 * The new item begins only after the earlier item has ended. A limit per key would not be enough: it frees
 * its slot while an item waits for a retry, and that retry would then overwrite the effect of the newer
 * input.
 */

import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { query, type Steps } from '../../store/transaction/steps.ts'
import { inIndex, TAKES_STARTS } from './conditions.ts'
import type { NewItem } from './rows.ts'
import { inChunks, START_NAMES, selectStarts, startRows } from './start-statements.ts'

/**
 * Inserts items of one definition. If a key already has an open item, that item gets the new input instead.
 * If several of `items` have the same key, the last one wins. Returns the id of each key's waiting item.
 */
export function* startDebounced(tx: Transaction, items: readonly NewItem[]): Steps<Map<string, string>> {
  const latest = new Map(items.map((item) => [item.debounce?.key as string, item]))
  // Transactions that lock their keys in one order cannot deadlock.
  const sorted = [...latest.keys()].sort().map((key) => latest.get(key) as NewItem)
  const ids = new Map<string, string>()
  for (const chunk of inChunks(sorted))
    for (const row of yield* query<{ id: string; dedup_key: string }>(tx, upsert(tx.store, chunk)))
      ids.set(row.dedup_key, row.id)
  return ids
}

function upsert(store: Store, items: readonly NewItem[]): Sql {
  const maxDelayMs = items[0]?.debounce?.maxDelayMs
  const latest = maxDelayMs === undefined ? sql`excluded.due_at_ms` : sql`s.started_at_ms + ${maxDelayMs}`
  const due = sql`case when excluded.due_at_ms < ${latest} then excluded.due_at_ms else ${latest} end`
  const closes =
    maxDelayMs === undefined
      ? sql`1 = 0`
      : sql`${latest} <= ${store.dialect.nowMs} and ${isFirstOfKey(store)}`
  // If the key has an open item, the update gives it the new input, and moves its due time and its deadline.
  return sql`
    insert into ${store.table('work')} as s (${START_NAMES})
    ${selectStarts(store, startRows(store, items))}
    on conflict (name, dedup_key, ${sql.raw(TAKES_STARTS)})
    where ${inIndex('dedup')} do update
    set input = excluded.input,
      input_hash = excluded.input_hash,
      input_check = excluded.input_check,
      context = excluded.context,
      trace = excluded.trace,
      priority = excluded.priority,
      work_key = excluded.work_key,
      subject = excluded.subject,
      has_compensation = excluded.has_compensation,
      key_concurrency = excluded.key_concurrency,
      key_rate = excluded.key_rate,
      due_at_ms = ${due},
      is_ready = 0,
      deadline_at_ms = ${due} + excluded.deadline_at_ms - excluded.due_at_ms,
      dedup = case when ${closes} then 'closed' else 'debounce' end
    returning id, dedup_key`
}

/** Returns an SQL condition that is false if the item with the alias `s` waits behind an item of its key. */
export function isFirstOfKey({ table }: Pick<Store, 'table'>): Sql {
  const earlier = sql`
    select 1
    from ${table('work')} as ahead
    where ahead.name = s.name
      and ahead.dedup_key = s.dedup_key
      and ${inIndex('dedup')}
      and (ahead.begun = 1 or ahead.dedup = 'closed')
    limit 1`
  return sql`(coalesce(s.dedup, '') <> 'debounce' or s.begun + s.cancel > 0 or (${earlier}) is null)`
}

/**
 * Matches a debounced item that has not begun. The timeout of such an item counts from its first claim. Otherwise it
 * could time out behind an earlier item, and the latest input would never be handled.
 */
export const AWAITS_ITS_TURN = sql.raw("(dedup in ('debounce', 'closed') and begun = 0)")
