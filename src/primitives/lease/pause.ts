/**
 * An operator pauses a scope with a lease that never expires. The keepers of the scope see it in their usual
 * poll. They finish the work in flight, release their leases, and acquire none until the row is deleted.
 */
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'

/** The scope of these leases. Their name is the paused scope, and their owner is the operator. */
export const PAUSED = 'paused'

const FOREVER_MS = 2 ** 52

/** Returns false if the scope was already paused. */
export async function pauseScope(store: Store, scope: string, actor: string): Promise<boolean> {
  const inserted = await store.execute(sql`
    insert into ${store.table('lease')} (scope, name, owner, epoch, until_ms, ttl_ms)
    values (${PAUSED}, ${scope}, ${actor}, 1, ${FOREVER_MS}, ${FOREVER_MS})
    on conflict (scope, name) do nothing`)
  return inserted === 1
}

/** Returns false if the scope was not paused. */
export async function resumeScope(store: Store, scope: string): Promise<boolean> {
  return (
    (await store.execute(
      sql`delete from ${store.table('lease')} where scope = ${PAUSED} and name = ${scope}`,
    )) === 1
  )
}

/** An SQL condition that is true if the scope is paused. */
export function isPaused(store: Store, scope: Sql | string): Sql {
  return sql`exists (
    select 1
    from ${store.table('lease')} as paused
    where paused.scope = ${PAUSED}
      and paused.name = ${scope}
  )`
}
