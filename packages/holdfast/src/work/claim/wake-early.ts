/**
 * Wakes work before its time, but only on evidence. Each search reads an index range that is usually empty, so its cost
 * does not depend on the waiting work. If a due time was correct after all, the replay parks the item again.
 */
import { CLOCK_TOLERANCE_MS } from '../../core/time/clock-tolerance.ts'
import { byIndex, constantLimit, evaluatedOnce, unindexed } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { inIndex } from '../rows/tables.ts'

const BATCH = 1_000

/** Call it when a runner starts, and when the store's clock has gone back. */
export async function wakeEarly(store: Store, ...names: string[]): Promise<void> {
  const { dialect, table } = store
  const { nowMs } = dialect
  const future = evaluatedOnce(sql`${nowMs} + ${sql.raw(String(CLOCK_TOLERANCE_MS))}`)
  const isOwn = dialect.isOneOf(sql`name`, 'text', names)
  const items = (range: Sql) =>
    sql`select id from ${table('work')} where ${range} and ${unindexed(sql`poll_at_ms > ${nowMs}`)}`
  const wake = sql`update ${table('work')} set due_at_ms = ${nowMs}, parked_at_ms = null where id in`
  // The last tick is rewound to slightly before now, so that a tick that has just become due is not skipped.
  const rewind = sql`update ${table('work_schedule')} set last_tick_ms = ${nowMs} - ${CLOCK_TOLERANCE_MS}, next_at_ms = ${nowMs} where name in`
  const repairs: [select: Sql, update: Sql][] = [
    // A new runner may have the matching code.
    [items(sql`${inIndex('mismatched')} and ${isOwn}`), wake],
    // The others were started without a delay, were parked, or have ticked, while the clock was ahead.
    [items(sql`state = 'queued' and ${isOwn} and started_at_ms > ${future}`), wake],
    [items(sql`parked_at_ms > ${future} and ${unindexed(isOwn)}`), wake],
    [sql`select name from ${table('work_schedule')} where last_tick_ms > ${future}`, rewind],
  ]
  const probes = repairs.map(([select], i) => sql`(${select} limit 1) as ${sql.ident(`found${i}`)}`)
  const [found] = await store.read(byIndex(sql`select ${sql.join(probes)}`))
  for (const [select, update] of repairs.filter((_, i) => found?.[`found${i}`] !== null)) {
    const batch = sql`${update} (${select} ${constantLimit(BATCH)}${dialect.forUpdate({ skipLocked: dialect.skipLocked })})`
    while ((await store.execute(batch)) === BATCH);
  }
}
