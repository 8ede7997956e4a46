/** Records which store reads each group of a queue. See broker/store-mark.ts. */
import { randomInt } from 'node:crypto'
import { isHoldfastError } from '../../core/errors/errors.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import type { SubscribeOptions } from '../broker/broker.ts'
import { claimGroup, parseMark } from '../broker/store-mark.ts'
import { lockTopic, REGISTER_MS, reserveOffsets } from './log.ts'

/**
 * Stores the ownership mark of the subscriber's store in a registered group, and returns the group's id.
 *
 * If that store takes the group over from another, the group gets a new id. Once that has committed, the
 * subscriptions of the former owner can neither read nor acknowledge.
 * @throws GROUP_TAKEN
 */
export async function markGroup(
  store: Store,
  options: SubscribeOptions,
  signal: AbortSignal,
): Promise<bigint> {
  const { table } = store
  async function find(tx: Transaction) {
    const [row] = await tx.query<{ id: string | bigint; store_mark: string | null }>(sql`
      select id, store_mark
      from ${table('queue_group')}
      where topic = ${options.topic}
        and group_name = ${options.group}`)
    if (row === undefined) throw new Error(`the group ${options.group} was removed`)
    const found = row.store_mark ?? undefined
    return { id: BigInt(row.id), found, mark: claimGroup(options, [found]) }
  }
  async function write(tx: Transaction): Promise<bigint> {
    await lockTopic(tx, options.topic)
    const { id, found, mark = '' } = await find(tx)
    const isTakeover = found !== undefined && parseMark(found).storeId !== parseMark(mark).storeId
    const newId = isTakeover ? await movePending(tx, id) : id
    await tx.execute(sql`
      update ${table('queue_group')}
      set id = ${newId}, store_mark = ${mark}, rejected_mark = null
      where id = ${id}`)
    return newId
  }
  // Remember that another store wants this group. An operator runs `consumers take-over` in that store, and
  // the queue only learns of it at the next subscription. Until then, this record keeps `consumers remove`
  // from deleting the backlog.
  async function recordRejection(error: unknown): Promise<never> {
    if (isHoldfastError(error, 'GROUP_TAKEN'))
      await store.execute(sql`
        update ${table('queue_group')}
        set rejected_mark = ${options.storeMark ?? null}
        where topic = ${options.topic}
          and group_name = ${options.group}
          and rejected_mark is null`)
    throw error
  }
  const { id, found, mark } = await store.transaction(find, { readOnly: true, signal }).catch(recordRejection)
  return mark === found
    ? id
    : store.transaction(write, { isolation: 'read-committed', timeoutMs: REGISTER_MS, signal })
}

/**
 * Moves a group's pending messages to a new group id, and returns that id. It moves the backlog before it
 * locks the `queue_head` row, so that a long backlog does not stop the queue.
 */
async function movePending(tx: Transaction, from: bigint): Promise<bigint> {
  const to = BigInt(randomInt(2 ** 47))
  const move = sql`update ${tx.store.table('queue_pending')} set group_id = ${to} where group_id = ${from}`
  await tx.execute(move)
  await reserveOffsets(tx, 0)
  await tx.execute(move)
  return to
}

/** Returns the condition that a row of `queue_group` belongs to a consumer in another store. */
export function isOfOtherStore({ table }: Store): Sql {
  const ownMarks = sql`select store_id || '.%' from ${table('schema')}`
  return sql`(store_mark is not null and store_mark not like (${ownMarks}))`
}

/** Returns those of `ids` whose group no longer exists, because it was removed or taken over. */
export async function findReplacedGroups(store: Store, ids: readonly bigint[]): Promise<bigint[]> {
  if (ids.length === 0) return []
  const rows = await store.read<{ id: string | bigint }>(
    sql`select id from ${store.table('queue_group')} where ${store.dialect.isOneOf(sql`id`, 'bigint', ids)}`,
  )
  return ids.filter((id) => !rows.some((row) => BigInt(row.id) === id))
}
