/**
 * A runner that stops, or hands a partition over, keeps the partition until its last step has ended. Until then,
 * it moves the due sagas that have recorded no call to the partitions of other runners.
 *
 * A saga with calls must stay. Participants have seen its partition's epoch, and the epochs of two partitions
 * cannot be compared.
 */

import { isLeased } from '../../../primitives/lease/heartbeat.ts'
import type { HeldLease } from '../../../primitives/lease/held-lease.ts'
import { isPaused } from '../../../primitives/lease/pause.ts'
import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'
import { ownedNames } from '../journal/owned-leases.ts'
import { isSpare, scopeOf } from '../journal/rows.ts'
import { setWoken, wakeRunner } from '../journal/wake-runners.ts'

const BATCH = 1_000

/** Moves one batch. Returns `more` if the batch was full. */
export async function passOn(
  store: Store,
  lease: HeldLease,
  signal: AbortSignal,
): Promise<'more' | undefined> {
  const { dialect, table } = store
  const targets = await readTargets(store, lease)
  if (targets.length === 0) return undefined
  const cases = targets.map((name, i) => sql`when ${sql.raw(String(i))} then ${name}`)
  const woken = await store.transaction((tx) => setWoken(tx, sql`events`), {
    readOnly: true,
    urgent: true,
    signal,
  })
  const moved = await store.autocommitExecute(
    sql`update ${table('saga')} set ${woken}, partition_name = case incarnation % ${sql.raw(String(targets.length))} ${sql.join(cases, ' ')} end
      where id in (select id from ${table('saga')} as s
        where partition_name = ${lease.name} and poll_at_ms <= (select ${dialect.nowMs}) and urgency >= 0 and exists ${ownedNames(store, [lease])}
          and (select 1 from ${table('saga_call')} as c where c.incarnation = s.incarnation limit 1) is null
        order by poll_at_ms limit ${BATCH}${dialect.forUpdate({ skipLocked: dialect.skipLocked })})`,
    { urgent: true, signal },
  )
  await forwardEvents(store, sql`unread_in = ${lease.name}`)
  if (moved > 0) for (const target of targets) wakeRunner(store, target)
  return moved === BATCH ? 'more' : undefined
}

/** Returns the partitions of the other working runners. Leaves as many spare ones as possible for the next stop. */
async function readTargets(store: Store, { scope, owner }: HeldLease): Promise<string[]> {
  const rows = await store.read<{ name: string; owner: string }>(
    sql`select name, owner ${heldIn(store, scope)} and owner <> ${owner}
      and owner in (select name ${heldIn(store, `${scope}/members`)}) and not ${isPaused(store, scope)} order by length(name), name`,
  )
  const isFirstOfOwner = (row: (typeof rows)[number]) =>
    rows.find((other) => other.owner === row.owner) === row
  return rows.filter((row) => !isSpare(row.name) || isFirstOfOwner(row)).map(({ name }) => name)
}

/** Makes unread events follow their saga. A sender locks nothing, so it may have used the former partition. */
export function forwardEvents(store: Store, which: Sql): Promise<number> {
  const current = sql`(select partition_name from ${store.table('saga')} as s where s.id = e.saga_id)`
  return store.autocommitExecute(
    sql`update ${store.table('saga_signal')} as e set unread_in = ${current} where ${which} and unread_in || '' <> ${current}`,
    { urgent: true },
  )
}

/** Returns a subquery for the partitions of a definition whose runner is stopping. */
export function stoppingPartitions(store: Store, saga: string): Sql {
  const scope = scopeOf(saga)
  return sql`(select name ${heldIn(store, scope)} and owner not in (select name ${heldIn(store, `${scope}/members`)}))`
}

function heldIn(store: Store, scope: string): Sql {
  return sql`from ${store.table('lease')} where scope = ${scope} and ${isLeased(store)}`
}
