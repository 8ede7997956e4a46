/**
 * Records when `worker.drain()` last finished, because an application that only drains holds no leases in
 * between, and would look as if it had no worker. A drain that has finished all due work leaves an expired
 * lease for each of its scopes. `until_ms` is the time of that drain. The next drain is overdue after
 * `ttl_ms`, which is twice the last interval, within the limits below. Only diagnostics read these rows.
 */
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'

export const DRAINED = 'drained'
const OVERDUE_MS = { min: 600_000, max: 7_200_000 }
/** Drains that overlap, or follow each other this closely, count as one. */
const SAME_DRAIN_MS = 30_000

export async function recordDrain(store: Store, scopes: readonly string[]): Promise<void> {
  const { min, max } = OVERDUE_MS
  // Sort the scopes, so that concurrent drains cannot deadlock.
  const rows = [...new Set(scopes)]
    .sort()
    .map((scope) => sql`(${DRAINED}, ${scope}, 'drain', 1, ${store.dialect.nowMs}, ${min})`)
  const twice = sql`2 * (excluded.until_ms - l.until_ms)`
  await store.execute(sql`
    insert into ${store.table('lease')} as l (scope, name, owner, epoch, until_ms, ttl_ms)
    values ${sql.join(rows, ', ')}
    on conflict (scope, name) do update
    set until_ms = excluded.until_ms,
      ttl_ms = case when ${twice} < ${min} then ${min} when ${twice} > ${max} then ${max} else ${twice} end
    where abs(excluded.until_ms - l.until_ms) > ${SAME_DRAIN_MS}`)
}

/** Selects the scopes whose next drain is not overdue. */
export function drainedScopes({ table, dialect }: Store): Sql {
  return sql`
    select d.name
    from ${table('lease')} as d
    where d.scope = ${DRAINED}
      and abs(${dialect.nowMs} - d.until_ms) < d.ttl_ms`
}

export async function readDrainedScopes(store: Store): Promise<string[]> {
  return (await store.read<{ name: string }>(drainedScopes(store))).map(({ name }) => name)
}
