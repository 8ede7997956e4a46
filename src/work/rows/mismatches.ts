/**
 * During a deploy, an item can be claimed by a runner whose code does not match its journal, or whose schema rejects
 * its input. That runner adds itself to the item's `mismatched_by`, and leaves the item due for the other runners. When
 * all runners have tried, the list is emptied, and the item waits with back-off, or until a new runner starts.
 */
import { wakeAfter } from '../../store/orm/call-in.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { liveRunnersFrom } from './holders.ts'
import type { WorkRow } from './rows.ts'
import { wakeRunner } from './wake-runners.ts'

/**
 * A runner in `mismatched_by` may claim the item again after this time, because the runners that have not
 * tried yet may have stopped.
 */
const EXCLUDED_MS = 60_000

const REPLAY_DELAY = { minMs: 5_000, maxMs: 300_000 }

/**
 * Returns how long the item waits after all runners have tried it. The wait equals the age of the mismatch,
 * so it doubles each time.
 */
export function replayDelayMs({ mismatchedAtMs }: WorkRow, nowMs: number): number {
  return Math.min(REPLAY_DELAY.maxMs, Math.max(REPLAY_DELAY.minMs, nowMs - (mismatchedAtMs ?? nowMs)))
}

/**
 * Adds the item's holder to `mismatched_by`, and makes the item due now if a live runner has not tried it
 * yet. Otherwise empties the list. Call it in the transaction that parks the item.
 */
export async function offerToOtherRunners(tx: Transaction, { id, name }: WorkRow): Promise<void> {
  const { store } = tx
  const tried = sql`(coalesce(s.mismatched_by, '') || ${entryOf(sql`s.holder`)})`
  const hasOthers = sql`exists (
    select 1
    from ${liveRunnersFrom(store)} and r.name = s.name and not ${lists(tried, sql`r.owner`)}
  )`
  await tx.execute(sql`
    update ${store.table('work')} as s
    set mismatched_by = case when ${hasOthers} then ${tried} end,
      due_at_ms = case when ${hasOthers} then ${store.dialect.nowMs} else due_at_ms end
    where id = ${id}`)
  wakeAfter(tx, () => wakeRunner(store, name))
}

/** Returns a condition that is false if the runner must leave the item with the alias `s` to others. */
export function mayMatch({ dialect }: Store, owner: string): Sql {
  return sql`(
    s.mismatched_by is null
    or not ${lists(sql`s.mismatched_by`, sql`cast(${owner} as text)`)}
    or s.due_at_ms < ${dialect.nowMs} - ${EXCLUDED_MS}
  )`
}

const entryOf = (owner: Sql): Sql => sql`'<' || ${owner} || '>'`

const lists = (list: Sql, owner: Sql): Sql => sql`(replace(${list}, ${entryOf(owner)}, '') <> ${list})`
