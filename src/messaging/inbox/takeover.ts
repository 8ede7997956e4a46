/**
 * Lets this store take over a consumer group whose position on the broker belongs to another store. The
 * broker records the owner as a *mark* (see broker/store-mark.ts). All rows of a group in the table
 * `consumer` have the same three values:
 *
 * - `takeovers` is the number in the mark with which this store subscribes.
 * - `other_store_mark` is the mark of the store that owned the group when the broker last rejected this
 *   store. Operators have no connection to the broker, so `status` and `consumers take-over` read it here.
 * - `rejected_at_ms` is the time since which the broker has rejected this store.
 */
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { parseMark, printMark } from '../broker/store-mark.ts'
import type { ConsumerId } from '../consumer-id.ts'

export interface OwnMark {
  readonly storeMark: string
  readonly otherStoreMark: string | null
}

export interface RejectedConsumer extends ConsumerId {
  readonly name: string
  readonly mark: string
}

export async function readOwnMark(tx: Transaction, consumer: ConsumerId): Promise<OwnMark> {
  const { table } = tx.store
  const [row] = await tx.query<{ store_id: string; takeovers: unknown; other_store_mark: string | null }>(sql`
    select
      (select store_id from ${table('schema')}) as store_id,
      max(takeovers) as takeovers,
      max(other_store_mark) as other_store_mark
    from ${table('consumer')}
    where ${isOfGroup(consumer)}`)
  return {
    storeMark: printMark({ storeId: String(row?.store_id), takeovers: Number(row?.takeovers ?? 0) }),
    otherStoreMark: row?.other_store_mark ?? null,
  }
}

/**
 * Records whether the broker accepted a subscription with this store's ownership mark, `own`. If it was
 * rejected, `mark` identifies the store that owns the group, and otherwise it is null. The response is
 * ignored if an operator has run `consumers take-over` since the request.
 */
export async function noteOtherStore(
  store: Store,
  consumer: ConsumerId,
  own: OwnMark,
  mark: string | null,
): Promise<void> {
  if (mark === own.otherStoreMark) return
  const sinceMs = mark === null ? sql`null` : sql`coalesce(rejected_at_ms, ${store.dialect.nowMs})`
  const update = sql`
    update ${store.table('consumer')}
    set other_store_mark = ${mark}, rejected_at_ms = ${sinceMs}
    where ${isOfGroup(consumer)}
      and takeovers = ${parseMark(own.storeMark).takeovers}`
  await store.transaction((tx) => tx.execute(update), { isolation: 'read-committed' })
}

/**
 * Returns the consumers that a broker rejects because another store owns their group. A renamed consumer has
 * one row per name, with its current name last.
 */
export function readRejectedConsumers(store: Store): Promise<RejectedConsumer[]> {
  return store.read(sql`
    select topic, name, group_name as "group", other_store_mark as mark
    from ${store.table('consumer')}
    where other_store_mark is not null
    order by topic, group_name, renames`)
}

/**
 * Takes over a group from another store, by raising this store's counter above the one in `mark`, the other
 * store's ownership mark. Returns false if that recorded mark has changed in the meantime.
 */
export async function takeOver(
  store: Store,
  { topic, group, mark }: Omit<RejectedConsumer, 'name'>,
): Promise<boolean> {
  const changed = await store.execute(sql`
    update ${store.table('consumer')}
    set takeovers = ${parseMark(mark).takeovers + 1}, other_store_mark = null, rejected_at_ms = null
    where ${isOfGroup({ topic, group })}
      and other_store_mark = ${mark}`)
  return changed > 0
}

function isOfGroup({ topic, group }: ConsumerId): Sql {
  return sql`topic = ${topic} and group_name = ${group}`
}
