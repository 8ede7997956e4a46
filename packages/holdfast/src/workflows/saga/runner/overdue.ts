import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'
import { AWAITS_ITS_TURN } from '../journal/debounce.ts'
import { isPastNoReturn } from '../journal/signals.ts'

const BATCH = 1_000

/** An SQL condition that is true if the saga with the alias `s` has timed out before its pivot. */
export function isOverdue(store: Store): Sql {
  return sql`deadline_at_ms <= (select ${store.dialect.nowMs}) and not ${AWAITS_ITS_TURN} and not ${isPastNoReturn(store, sql`s`)}`
}

/** Lets the waiting sagas that have timed out bypass their limits, as cancelled ones do. Skips locked rows. */
export async function markOverdue(store: Store, names: readonly string[]): Promise<void> {
  const { dialect, table } = store
  await store.autocommitExecute(
    sql`update ${table('saga')} set cancel = 1 where id in (select id from ${table('saga')} as s
      where ${dialect.isOneOf(sql`name`, 'text', names)} and poll_at_ms is not null and cancel = 0 and ${isOverdue(store)}
      limit ${BATCH}${dialect.forUpdate({ skipLocked: dialect.skipLocked })})`,
    { urgent: true },
  )
}
