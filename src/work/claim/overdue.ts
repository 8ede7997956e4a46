import { byIndex, constantLimit, evaluatedOnce } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { inIndex } from '../rows/conditions.ts'
import { isPastNoReturn } from '../rows/signals.ts'

const BATCH = 1_000

/**
 * Returns the SQL after FROM for the *overdue* items of one kind, as `s`. These items have exceeded their
 * total timeout while waiting to be claimed. A saga that has begun its pivot is left out, because it can no
 * longer time out.
 */
export function overdueFrom(store: Store, name: string): Sql {
  return sql`
    ${store.table('work')} as s
    where name = ${name}
      and ${inIndex('deadline')}
      and deadline_at_ms <= ${evaluatedOnce(store.dialect.nowMs)}
      and not ${isPastNoReturn(store, sql`s`)}`
}

/**
 * Sets `cancel` for a batch of overdue items. They then bypass their limits, as cancelled items do, so that a
 * runner can claim and end them. Skips locked rows.
 */
export async function markOverdue(store: Store, name: string): Promise<void> {
  const { dialect, table } = store
  const overdue = sql`
    select id
    from ${overdueFrom(store, name)}
    order by deadline_at_ms
    ${constantLimit(BATCH)}
    ${dialect.forUpdate({ skipLocked: dialect.skipLocked })}`
  await store.autocommitExecute(
    byIndex(sql`update ${table('work')} set cancel = 1 where id in (${overdue})`),
    { urgent: true },
  )
}
