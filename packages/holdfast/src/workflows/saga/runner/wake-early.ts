import { CLOCK_TOLERANCE_MS } from '../../../core/time/clock-tolerance.ts'
import { sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'

const BATCH = 1_000

/**
 * Wakes the sagas that wait for matching code, which a partition's new holder may have.
 *
 * Also wakes sagas whose due time might have been set while the clock was ahead. Such a saga is due in the
 * future, and one of these conditions is true:
 * - It was started without a delay.
 * - It waits for a retry.
 * - One of its calls has a start time in the future.
 *
 * If the due time was correct, the replay parks the saga again.
 */
export async function wakeEarly(store: Store, ...partitions: string[]): Promise<void> {
  const { dialect, table } = store
  const future = sql`(select ${dialect.nowMs} + ${CLOCK_TOLERANCE_MS})`
  const isWaiting = sql`${dialect.isOneOf(sql`partition_name`, 'text', partitions)} and poll_at_ms is not null and (mismatched_at_ms is not null or due_at_ms > ${future})`
  for (let after = ''; ; ) {
    const rows = await store.read<{ id: string }>(
      sql`select id from ${table('saga')} as s where ${isWaiting} and id > ${after}
        and (mismatched_at_ms is not null or due_at_ms <= started_at_ms or exists (select 1 from ${table('saga_call')} as c where c.incarnation = s.incarnation
          and (c.began_at_ms > ${future} or (c.attempts > 0 and c.due_at_ms > ${future}))))
        order by id limit ${BATCH}`,
    )
    const ids = rows.map(({ id }) => id)
    if (ids.length === 0) return
    await store.execute(
      sql`update ${table('saga')} set due_at_ms = ${dialect.nowMs} where ${isWaiting} and ${dialect.isOneOf(sql`id`, 'text', ids)}`,
    )
    after = ids.at(-1) as string
  }
}
