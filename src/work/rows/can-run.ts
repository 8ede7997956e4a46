/**
 * The one definition of "this item can run", for the claim, for `drain` and for the operator's views.
 *
 * An item can run if
 * - it is not finished or stuck, and no runner holds it,
 * - it is due, or an event has woken it,
 * - no earlier item with its debounce key is unfinished, and
 * - no operator has paused its kind.
 *
 * Such an item waits only for a free slot in a runner, and for room under the limits of its kind.
 * claim/scheduler.ts checks both.
 *
 * Two places do not use this definition: the poll (claim/poll.ts), which only counts due items, and a start that
 * runs without a claim (`LocalStarts.room`). A new condition must consider both.
 */

import { isPaused } from '../../primitives/lease/pause.ts'
import { evaluatedOnce, unindexed } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { isFirstOfKey } from './debounce.ts'

/**
 * Returns the condition for the item with the alias `s`. With `withinMs`, it also matches items that become
 * due within that time.
 */
export function canRun(store: Store, { withinMs = 0 } = {}): Sql {
  const untilMs = evaluatedOnce(sql`${store.dialect.nowMs} + ${sql.raw(String(withinMs))}`)
  const isNotPaused = unindexed(sql`not ${isKindPaused(store, sql`s.name`)}`)
  return sql`s.poll_at_ms <= ${untilMs} and ${isFirstOfKey(store)} and ${isNotPaused}`
}

export function isKindPaused(store: Store, name: Sql): Sql {
  return isPaused(store, sql`'work/' || ${name}`)
}
