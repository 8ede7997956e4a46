/**
 * Keeps the keys that are at their `ratePerKey` out of the walk (see candidates.ts). With one reminder a day for each
 * user, a walk would otherwise visit every user whose second reminder waits.
 *
 * A walk, or else `startMany`, *throttles* the items of such keys: it sets `is_ready` to 2, and `throttled_until_ms` to the end of the key's
 * window. That moves them from the index of ready items to `work_throttled`. Nothing else changes, so they keep their
 * state, their deadline and their place in the lane, where every release finds them once they are among the heads.
 *
 * A walk also *wakes* throttled items, which makes them ready again:
 * - if their window has ended,
 * - if their key has another ready item and room for it, as after a start that has raised its limit, or
 * - if the *sweep* finds that their key has room. It checks some throttled items with each walk, and so notices what
 *   leaves no ready item behind: a deploy with a higher limit, a delayed start, or a clock that was set back.
 *
 * Invariant: a walk reads no rate-limited item of a key that has throttled items, because it could overtake them.
 */
import { constantLimit, evaluatedOnce } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import type { ResolvedDefinition } from '../definition/definition.ts'
import type { NewItem } from '../rows/rows.ts'
import { freeKeysOf, headsOf, inLaneOfKey, isAmong, keysOf } from './candidates.ts'
import {
  endOfFullWindow,
  endOfWindow,
  hasRoomInWindow,
  isRatedUrgency,
  isThrottled,
  isThrottledOfKey,
  isWithinRateOfKey,
  retriesHoldTheirKey,
} from './rates.ts'

const BATCH = 5_000
const SWEPT_MAX = 200
/**
 * Throttling and waking an item cost about as much as visiting its key for this long. A key is therefore throttled only
 * if its window has this much time left for each of its items. A long backlog would be rewritten in every window.
 */
export const WAIT_PER_ITEM_MS = 10_000
const ITEMS_PER_KEY_MAX = 100

/** Checks a batch of keys from `firstKey` on, and throttles those at their rate. Returns the number of their items. */
export function throttle(tx: Transaction, definition: ResolvedDefinition, firstKey: string): Promise<number> {
  const { store } = tx
  const { table, dialect } = store
  const { name, options } = definition
  // `isBehindRetry` looks for retries among the ready items.
  const isEligible = retriesHoldTheirKey(definition) ? sql`lane.urgency % 2 = 0` : sql`true`
  const ofLane = sql`select 1 from ${table('work')} where ${inLaneOfKey(name)} ${constantLimit(ITEMS_PER_KEY_MAX + 1)}`
  const leftMs = sql`${endOfWindow(store, name, sql`lane.work_key`)} - ${evaluatedOnce(dialect.nowMs)}`
  const isWorthIt = sql`(
    select count(*) <= ${ITEMS_PER_KEY_MAX} and count(*) * ${WAIT_PER_ITEM_MS} <= ${leftMs}
    from (${ofLane}) as items
  )`
  const hasRoom = hasRoomInWindow(store, name, options.ratePerKey, sql`lane.work_key`)
  const items = sql`
    with recursive ${keysOf(store, name, firstKey)},
    at_rate as materialized (
      select urgency, work_key
      from (select urgency, work_key from keys ${constantLimit(BATCH)}) as lane
      where work_key is not null
        and ${isRatedUrgency(definition, sql`lane.urgency`)}
        and ${isEligible}
        and case when ${hasRoom} then false else ${isWorthIt} end
    )
    select s.id
    from ${headsOf(store, sql`at_rate`, inLaneOfKey(name), { room: ITEMS_PER_KEY_MAX, locksHeads: true })}
    ${constantLimit(BATCH)}`
  return tx.execute(sql`
    update ${table('work')} as item
    set is_ready = 2, throttled_until_ms = ${endOfWindow(store, name, sql`item.work_key`)}
    where ${isAmong(store, items)}`)
}

/**
 * Returns the SQL for `throttled_until_ms` of a new item `g` that is one of many. If they waited for a walk, it would rewrite
 * them all, and delay the claims of other keys while it does.
 */
export function throttleAtStart(store: Store, [first, second]: readonly NewItem[]): Sql | undefined {
  const rate = first?.ratePerKey
  if (first === undefined || second === undefined || !rate || rate.perMs <= WAIT_PER_ITEM_MS) return undefined
  const limit = typeof rate.limit === 'number' ? sql`${rate.limit}` : sql`g.key_rate`
  return endOfFullWindow(store, { name: first.name, rate, key: sql`g.work_key` }, limit, WAIT_PER_ITEM_MS)
}

/**
 * Wakes a batch of the items whose window has ended, or of all items if a deploy has removed `ratePerKey`. Returns
 * false if more may be left.
 */
export async function wakeAfterWindow(
  tx: Transaction,
  { name, options }: ResolvedDefinition,
): Promise<boolean> {
  const { table, dialect } = tx.store
  const hasEnded = options.ratePerKey ? sql`throttled_until_ms <= ${evaluatedOnce(dialect.nowMs)}` : sql`true`
  const items = sql`
    select id
    from ${table('work')}
    where ${isThrottled(name)}
      and ${hasEnded}
    order by throttled_until_ms
    ${constantLimit(BATCH)}
    ${dialect.forUpdate({ skipLocked: dialect.skipLocked })}`
  return (await wake(tx, items)) < BATCH
}

/** Wakes the items of the keys with room that a walk from `firstKey` on is about to visit. */
export async function wakeKeysWithRoom(
  tx: Transaction,
  definition: ResolvedDefinition,
  full: readonly string[],
  firstKey: string,
): Promise<void> {
  const { store } = tx
  const { name, options } = definition
  const hasRoom = hasRoomInWindow(store, name, options.ratePerKey, sql`g.work_key`)
  const withRoom = sql`(select work_key from free as g where ${hasRoom} ${constantLimit(BATCH)})`
  const where = isThrottledOfKey(store, name, sql`lane.work_key`)
  await wake(
    tx,
    sql`
      with recursive ${freeKeysOf(store, definition, full, firstKey)}
      select s.id
      from ${headsOf(store, withRoom, where, { room: BATCH, locksHeads: true })}
      where exists (select 1 from ${store.table('work')} where ${isThrottled(name)})
      ${constantLimit(BATCH)}`,
  )
}

/** A place in the index `work_throttled`. */
export interface SweepPosition {
  readonly untilMs: number
  readonly key: string
}

export const SWEEP_START: SweepPosition = { untilMs: 0, key: '' }

/** Checks the throttled items after `from`, and wakes those that may run. Returns where the next call continues. */
export async function sweep(
  tx: Transaction,
  definition: ResolvedDefinition,
  from: SweepPosition,
): Promise<SweepPosition> {
  const { store } = tx
  const { table, dialect } = store
  const rows = await tx.query<{ id: string; work_key: string; until_ms: unknown; may_run: unknown }>(sql`
    select id, work_key, throttled_until_ms as until_ms,
      case when ${isWithinRateOfKey(store, definition, sql`s`)} then 1 else 0 end as may_run
    from ${table('work')} as s
    where ${isThrottled(definition.name)}
      and (throttled_until_ms, work_key) > (${from.untilMs}, ${from.key})
    order by throttled_until_ms, work_key
    ${constantLimit(SWEPT_MAX)}`)
  const ids = rows.filter(({ may_run }) => Number(may_run) === 1).map(({ id }) => id)
  const unlocked = sql`
    select id
    from ${table('work')}
    where ${dialect.isOneOf(sql`id`, 'text', ids)}
    ${dialect.forUpdate({ skipLocked: dialect.skipLocked })}`
  if (ids.length > 0) await wake(tx, unlocked)
  const last = rows[SWEPT_MAX - 1]
  return last === undefined ? SWEEP_START : { untilMs: Number(last.until_ms), key: last.work_key }
}

function wake(tx: Transaction, items: Sql): Promise<number> {
  return tx.execute(sql`update ${tx.store.table('work')} set is_ready = 1 where ${isAmong(tx.store, items)}`)
}
