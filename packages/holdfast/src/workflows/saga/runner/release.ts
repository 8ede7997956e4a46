/** Finds and releases sagas that are marked as held, although no runner has them in memory. */
import type { HeldLease } from '../../../primitives/lease/held-lease.ts'
import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'
import { markUnknown } from '../journal/call-statements.ts'
import { columns } from '../journal/columns.ts'
import { ownedNames } from '../journal/owned-leases.ts'
import { IS_HELD } from '../journal/tables.ts'

/** Returns the ids of the sagas that are in a runner's memory, according to the store. */
export async function readHeld(store: Store, partitions: readonly string[]): Promise<string[]> {
  const rows = await store.read<{ id: string }>(
    sql`select id from ${store.table('saga')} where ${inPartitions(store, partitions)} and ${IS_HELD}`,
  )
  return rows.map((row) => row.id)
}

/**
 * Makes sagas available for loading again after their runner has crashed or dropped them. Marks the outcome
 * of their unfinished calls as unknown. After a takeover, omit `ids` to release all sagas of the partitions.
 *
 * An orderly stop passes `stop`, with the step that it has aborted in each saga. That counts as no crash.
 */
export async function release(
  store: Store,
  held: readonly HeldLease[],
  ids?: readonly string[],
  stop?: { readonly steps: ReadonlyMap<string, string | null>; readonly signal: AbortSignal },
): Promise<number> {
  const { dialect, table } = store
  const partitions = held.map(({ name }) => name)
  if (ids === undefined && (await readHeld(store, partitions)).length === 0) return 0
  const count =
    stop === undefined
      ? sql`crashes = crashes + 1`
      : sql`interruptions = interruptions + 1,
          interrupted_step = (select g.step from ${dialect.rowsAs('g', columns('saga_id step'), [...stop.steps])} where g.saga_id = s.id)`
  return store.transaction(
    async (tx) => {
      const which = ids === undefined ? sql`` : sql` and ${dialect.isOneOf(sql.ident('id'), 'text', ids)}`
      const lost = sql`${inPartitions(store, partitions)} and partition_name in ${ownedNames(store, held)} and ${IS_HELD}${which}`
      const rows = await tx.query<{ id: string; incarnation: unknown }>(
        sql`select id, incarnation from ${table('saga')} where ${lost}${dialect.forUpdate()}`,
      )
      if (rows.length === 0) return 0
      const incarnations = rows.map((row) => Number(row.incarnation))
      await markUnknown(tx, incarnations)
      return tx.execute(
        sql`update ${table('saga')} as s set held_epoch = null, events = 1, mismatched_at_ms = null, ${count} where ${dialect.isOneOf(
          sql.ident('id'),
          'text',
          rows.map((row) => row.id),
        )}`,
      )
    },
    { isolation: 'read-committed', urgent: true, ...(stop && { signal: stop.signal }) },
  )
}

function inPartitions(store: Store, partitions: readonly string[]): Sql {
  return store.dialect.isOneOf(sql.ident('partition_name'), 'text', partitions)
}
