/**
 * Wakes waiting items and schedules ahead of their stored due time, in two cases: the clock was ahead when
 * that time was written, or the item is waiting for matching code, which a newly started runner may have.
 * Each search reads an index range that is usually empty, so its cost does not depend on the amount of
 * waiting work. If a due time was correct after all, the replay parks the item again.
 */
import { CLOCK_TOLERANCE_MS } from '../../core/time/clock-tolerance.ts'
import { byIndex, constantLimit, evaluatedOnce, unindexed } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { inIndex } from '../rows/conditions.ts'

const BATCH = 1_000

/**
 * Wakes the affected items and schedules of the kinds in `names`. Call it when a runner starts, and when the
 * store's clock has gone back.
 */
export async function wakeEarly(store: Store, ...names: string[]): Promise<void> {
  const { dialect, table } = store
  const { nowMs } = dialect
  const future = evaluatedOnce(sql`${nowMs} + ${sql.raw(String(CLOCK_TOLERANCE_MS))}`)
  const isOwn = dialect.isOneOf(sql`name`, 'text', names)
  const items = (range: Sql) =>
    sql`select id from ${table('work')} where ${range} and ${unindexed(sql`poll_at_ms > ${nowMs}`)}`
  const wake = (found: Sql) => sql`
    update ${table('work')}
    set due_at_ms = ${nowMs}, parked_at_ms = null
    where id in (${found})`
  // The last tick is rewound to slightly before now, so that a tick that has just become due is not skipped.
  const rewind = (found: Sql) =>
    sql`
      update ${table('work_schedule')}
      set last_tick_ms = ${nowMs} - ${CLOCK_TOLERANCE_MS}, next_at_ms = ${nowMs}
      where name in (${found})`
  const repairs: [select: Sql, update: (found: Sql) => Sql][] = [
    // These items wait for code that matches their journal, and a new runner may have that code.
    [items(sql`${inIndex('mismatched')} and ${isOwn}`), wake],
    // The remaining queries find rows that record a past event with a future timestamp, which means that the
    // clock was ahead: items that were started without a delay, parked items, and schedules that have run.
    [items(sql`state = 'queued' and ${isOwn} and started_at_ms > ${future}`), wake],
    [items(sql`parked_at_ms > ${future} and ${unindexed(isOwn)}`), wake],
    [sql`select name from ${table('work_schedule')} where last_tick_ms > ${future}`, rewind],
  ]
  const probes = repairs.map(([select], i) => sql`(${select} limit 1) as ${sql.ident(`found${i}`)}`)
  const [found] = await store.read(byIndex(sql`select ${sql.join(probes)}`))
  for (const [select, update] of repairs.filter((_, i) => found?.[`found${i}`] !== null)) {
    const batch = update(
      sql`${select} ${constantLimit(BATCH)}${dialect.forUpdate({ skipLocked: dialect.skipLocked })}`,
    )
    while ((await store.execute(batch)) === BATCH);
  }
}
