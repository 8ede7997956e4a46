/**
 * The one definition of "this saga can run", for the claim, for `drain` and for the operator's views.
 *
 * A saga can run if
 * - it is running or compensating, and no runner holds it,
 * - it is due, or an event has woken it,
 * - no earlier saga with its debounce key is unfinished, and
 * - no operator has paused its kind.
 *
 * It then waits only for a slot: of a runner, and of its own limits. runner/scheduler.ts hands those out.
 */
import { isPaused } from '../../../primitives/lease/pause.ts'
import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'
import { isFirstOfKey } from './debounce.ts'

/** Returns the condition for the saga with the alias `s`. With `withinMs`, the saga may also become due that soon. */
export function canRun(store: Store, { withinMs = 0 } = {}): Sql {
  // The subqueries let an index scan end at the time, and keep the planner from turning the pause into a join.
  return sql`s.poll_at_ms <= (select ${store.dialect.nowMs} + ${sql.raw(String(withinMs))})
    and ${isFirstOfKey(store)} and (select not ${isKindPaused(store, sql`s.name`)})`
}

export function isKindPaused(store: Store, name: Sql): Sql {
  return isPaused(store, sql`'saga/' || ${name}`)
}
