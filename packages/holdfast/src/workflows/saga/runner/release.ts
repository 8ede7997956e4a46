/** Finds and releases sagas that are marked as held, although no runner has them in memory. */
import { fromHeartbeat, isLeased, unlockedHeartbeats } from '../../../primitives/lease/heartbeat.ts'
import { sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'
import { markUnknown } from '../journal/call-statements.ts'
import { columns } from '../journal/columns.ts'
import { type Holder, leaseOf, RUNNERS } from '../journal/holders.ts'
import { IS_HELD } from '../journal/tables.ts'
import { setWoken, wakeRunner } from '../journal/wake-runners.ts'

/**
 * Releases the sagas of dead runners, and those that this runner has dropped from memory. Returns their number.
 * Reads the store before checking memory. In the opposite order, a newly started saga could be released by mistake.
 */
export async function sweep(
  store: Store,
  holder: Holder,
  { hasExpiredRunner, isInMemory }: { readonly hasExpiredRunner: boolean; isInMemory(id: string): boolean },
): Promise<number> {
  const held = await readHeld(store, holder)
  const dropped = held.filter(({ id, is_own }) => Number(is_own) === 1 && !isInMemory(id)).map(({ id }) => id)
  const released = await release(store, holder, dropped)
  const orphans = held.filter(({ is_own }) => Number(is_own) === 0)
  const [ids, owners] = [orphans.map(({ id }) => id), orphans.map((row) => row.holder)]
  if (hasExpiredRunner || orphans.length > 0) await revoke(store, owners)
  return released + (await release(store, undefined, ids))
}

/** Returns the sagas that the store lists for this runner, or for a runner without a live lease. */
function readHeld(store: Store, { owner, leaseEpoch }: Holder) {
  const isOwn = sql`holder = ${owner} and held_epoch = ${leaseEpoch}`
  return store.read<{ id: string; holder: string; is_own: number }>(
    sql`select id, holder, case when ${isOwn} then 1 else 0 end as is_own from ${store.table('saga')} where (${IS_HELD} or (held_epoch is not null and ended_at_ms is not null))
      and (${isOwn} or (holder, held_epoch) not in (select name, epoch from ${store.table('lease')} where scope = ${RUNNERS} and ${isLeased(store)}))`,
  )
}

/**
 * Raises the epoch of expired leases, and of the released ones of `owners`, so that no write under them can commit.
 * As in a takeover (see `lockExpired`), the heartbeat is deleted first, and a lease with a write in flight is skipped.
 */
async function revoke(store: Store, owners: readonly string[]): Promise<void> {
  const { dialect, table } = store
  const expired = unlockedHeartbeats(store, sql`until_ms <= ${dialect.nowMs}`)
  for (const statement of [
    sql`delete from ${table('heartbeat')} where ${expired}`,
    sql`update ${table('lease')} set epoch = epoch + 1, until_ms = 0, heartbeat = null where scope = ${RUNNERS} and name in (select name from ${table('lease')}
      where scope = ${RUNNERS} and until_ms <= ${dialect.nowMs} and case when until_ms = 0 then ${dialect.isOneOf(sql`name`, 'text', owners)}
        else (select 1 ${fromHeartbeat(store, sql`heartbeat`)}) is null end${dialect.forUpdate({ skipLocked: dialect.skipLocked })})`,
    sql`delete from ${table('saga_runner')} as r where r.owner > '' and not exists (select 1 from ${leaseOf(store, sql`r.owner`)} and until_ms > 0)`,
  ])
    await store.autocommitExecute(statement, { urgent: true })
}

/**
 * Makes sagas available for loading again after their runner has crashed or dropped them. Marks the outcome
 * of their unfinished calls as unknown. Without `own`, releases only sagas whose lease was revoked.
 *
 * An orderly stop passes `stop`, with the step that it has aborted in each saga. That counts as no crash.
 */
export async function release(
  store: Store,
  own: Holder | undefined,
  ids: readonly string[],
  stop?: { readonly steps: ReadonlyMap<string, string | null>; readonly signal: AbortSignal },
): Promise<number> {
  if (ids.length === 0) return 0
  const { dialect, table } = store
  const count =
    stop === undefined
      ? sql`crashes = crashes + 1`
      : sql`interruptions = interruptions + 1,
          interrupted_step = (select g.step from ${dialect.rowsAs('g', columns('saga_id step'), [...stop.steps])} where g.saga_id = s.id)`
  return store.transaction(
    async (tx) => {
      const isLost = own
        ? sql`holder = ${own.owner} and held_epoch = ${own.leaseEpoch}`
        : sql`(select l.epoch > s.held_epoch from ${leaseOf(store, sql`s.holder`)}) is not false`
      // Lock first. In one statement, the lease of a newer holder could be missing from the snapshot.
      const lock = sql`select id from ${table('saga')} where ${dialect.isOneOf(sql`id`, 'text', ids)}${dialect.forUpdate({ skipLocked: dialect.skipLocked })}`
      const locked = (await tx.query<{ id: string }>(lock)).map(({ id }) => id)
      const found = await tx.query<{ id: string; name: string; incarnation: unknown; ended_at_ms: unknown }>(
        sql`select id, name, incarnation, ended_at_ms from ${table('saga')} as s where ${dialect.isOneOf(sql`id`, 'text', locked)} and held_epoch + 0 is not null and ${isLost}`,
      )
      for (const name of new Set(found.map((row) => row.name))) tx.afterCommit(() => wakeRunner(store, name))
      const ended = found.filter((row) => row.ended_at_ms !== null).map(({ id }) => id)
      if (ended.length > 0)
        await tx.execute(
          sql`update ${table('saga')} set held_epoch = null where ${dialect.isOneOf(sql`id`, 'text', ended)}`,
        )
      const rows = found.filter((row) => row.ended_at_ms === null)
      if (rows.length === 0) return ended.length
      const incarnations = rows.map((row) => Number(row.incarnation))
      await markUnknown(tx, incarnations)
      return tx.execute(
        sql`update ${table('saga')} as s set held_epoch = null, epoch = epoch + 1, ${setWoken(tx.store)}, mismatched_at_ms = null, ${count} where ${dialect.isOneOf(
          sql.ident('id'),
          'text',
          rows.map((row) => row.id),
        )}`,
      )
    },
    { isolation: 'read-committed', urgent: true, ...(stop && { signal: stop.signal }) },
  )
}
