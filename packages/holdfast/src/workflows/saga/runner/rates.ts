/** The windows of rate limits. `saga_rate_window` has one row per definition and key. */
import { CLOCK_TOLERANCE_MS } from '../../../core/time/clock-tolerance.ts'
import type { Expiry } from '../../../primitives/worker/expiry.ts'
import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Store, Transaction } from '../../../store/store.ts'
import type { ResolvedSagaOptions } from '../definition.ts'

type Rate = NonNullable<ResolvedSagaOptions['rate']>

/** Returns the SQL for the number of sagas that have begun in the current window of a key. */
export function begunInWindow(store: Store, name: string, rate: Rate | undefined, key: Sql): Sql {
  if (rate === undefined) return sql`0`
  return sql`coalesce((select f.used from ${store.table('saga_rate_window')} as f
    where f.rate_key = ${`${name}\n`} || coalesce(${key}, '') and ${isCurrent(store, rate)}), 0)`
}

/** Counts new sagas towards their rate. `keys` has one entry per saga. */
export async function countBegun(
  tx: Transaction,
  name: string,
  rate: Rate,
  keys: readonly string[],
): Promise<void> {
  const { dialect, table } = tx.store
  const rows = dialect.rowsAs(
    'g',
    [{ name: 'rate_key', type: 'text' }],
    keys.map((key) => [`${name}\n${key}`]),
  )
  const current = isCurrent(tx.store, rate)
  await tx.execute(
    sql`insert into ${table('saga_rate_window')} as f (rate_key, window_at_ms, window_ms, used)
      select g.rate_key, ${dialect.nowMs}, cast(${Math.ceil(rate.perMs)} as bigint), count(*) from ${rows} where 1 = 1 group by g.rate_key
      on conflict (rate_key) do update set window_ms = excluded.window_ms, (window_at_ms, used) = (select
        case when is_current then f.window_at_ms else excluded.window_at_ms end,
        case when is_current then f.used else 0 end + excluded.used from (select ${current} as is_current) as w)`,
  )
}

/** A window that begins far in the future was written with a wrong clock, and is ignored. */
function isCurrent({ dialect }: Store, { perMs }: Rate): Sql {
  return sql`f.window_at_ms - (select ${dialect.nowMs}) between ${1 - Math.ceil(perMs)} and ${CLOCK_TOLERANCE_MS}`
}

export const windowExpiry: Expiry = {
  table: 'saga_rate_window',
  key: 'rate_key',
  order: 'window_at_ms + window_ms',
  afterMs: 0,
}
