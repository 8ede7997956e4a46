import { randomInt } from 'node:crypto'
import { type Sql, sql } from '../../store/sql.ts'
import type { Store } from '../../store/store.ts'
import type { Transaction } from '../../store/transaction.ts'
import type { LogPosition } from './read.ts'

/** How far one group is in one partition. */
export interface CursorPosition {
  /** The group has acknowledged every message below this offset. */
  readonly next: bigint
  /** Every message below this offset was delivered at least once. */
  readonly delivered: bigint
  /** Grows with each write. Acknowledgments behind an unsettled message change no offset, so only this shows their loss. */
  readonly version: bigint
}

/** A place as the store has it. */
export interface Cursor extends CursorPosition {
  readonly id: bigint
  readonly partitionId: bigint
}

/** A place to store, and what proves that the store still has the log that was read. */
export interface CursorProgress extends Cursor {
  /** The cursor that the subscription has read or written last. */
  readonly stored: CursorPosition
  readonly lastRead: LogPosition
}

export interface GroupName {
  readonly topic: string
  readonly group: string
}

/**
 * Creates the cursors of a group for all partitions of a topic. Existing cursors do not change. All partitions are
 * registered together, because retention keeps messages only for groups that have a cursor.
 */
export async function registerGroup(
  store: Store,
  { topic, group }: GroupName,
  from: 'earliest' | 'latest',
): Promise<void> {
  const start = sql.raw(from === 'latest' ? 'p.next_offset' : 'p.first_offset')
  // A counter would reuse ids after the store went back in time, and a subscription would move another group's cursor.
  const firstId = BigInt(randomInt(2 ** 47))
  const cursor = store.table('queue_cursor')
  await store.transaction(
    (tx) =>
      tx.execute(
        store.dialect.insertSelect(
          cursor,
          ['id', 'partition_id', 'group_name', 'next_offset', 'delivered_offset'],
          sql`select cast(${firstId} as bigint) + p.partition_no, p.id, ${group}, ${start}, ${start} from ${store.table('queue_partition')} p
            where p.topic = ${topic}
              and not exists (select 1 from ${cursor} c where c.partition_id = p.id and c.group_name = ${group})
            order by p.id`,
          { onConflict: 'ignore' },
        ),
      ),
    { isolation: 'read-committed' },
  )
}

/** Returns undefined if the partition or the cursor does not exist. */
export async function readCursor(
  store: Store,
  { topic, group }: GroupName,
  partition: number,
): Promise<Cursor | undefined> {
  const [row] = await store.read<{
    id: string
    partition_id: string
    next_offset: string
    delivered_offset: string
    version: string
  }>(
    sql`select c.id, c.partition_id, c.next_offset, c.delivered_offset, c.version
      from ${store.table('queue_partition')} p join ${store.table('queue_cursor')} c on c.partition_id = p.id
      where p.topic = ${topic} and p.partition_no = ${partition} and c.group_name = ${group}`,
  )
  return (
    row && {
      id: BigInt(row.id),
      partitionId: BigInt(row.partition_id),
      next: BigInt(row.next_offset),
      delivered: BigInt(row.delivered_offset),
      version: BigInt(row.version),
    }
  )
}

export async function removeGroup(store: Store, { topic, group }: GroupName): Promise<void> {
  await store.execute(
    sql`delete from ${store.table('queue_cursor')} where group_name = ${group}
      and partition_id in (select id from ${store.table('queue_partition')} where topic = ${topic})`,
  )
}

/** Limits the number of different statement texts. */
const ARMS_MAX = 8

/**
 * Stores the progress of several subscriptions. Returns the ids of the cursors whose log is still the one that was read.
 *
 * The others are not changed: the store went back in time, and the offsets now belong to other messages. This shows in a
 * stored cursor below the one that was written, or in another message in the place of the last one that was read.
 *
 * A cursor never goes back. A process that lost its lease can store an older place than its successor. Both are true,
 * because everything below each was acknowledged.
 */
export async function writeCursors(
  tx: Transaction,
  all: readonly CursorProgress[],
): Promise<ReadonlySet<bigint>> {
  const written = new Set<bigint>()
  // All processes lock the rows in the same order, so that they cannot deadlock.
  const sorted = [...all].sort((a, b) => (a.id < b.id ? -1 : 1))
  for (let i = 0; i < sorted.length; i += ARMS_MAX) {
    const part = sorted.slice(i, i + ARMS_MAX)
    const ids = part.map(({ id }) => id)
    const rows = await tx.query<{ id: string }>(
      sql`update ${tx.store.table('queue_cursor')}
        set ${forward(part, 'next_offset', ({ next }) => next)}, ${forward(part, 'delivered_offset', ({ delivered }) => delivered)},
          version = version + 1
        where ${tx.store.dialect.isOneOf(sql`id`, 'bigint', ids)} and (${sql.join(
          part.map((progress) => isConfirmed(tx.store, progress)),
          ' or ',
        )})
        returning id`,
    )
    for (const { id } of rows) written.add(BigInt(id))
  }
  return written
}

function isConfirmed(store: Store, { id, partitionId, stored, lastRead }: CursorProgress): Sql {
  const { offset, messageId, appendedAtMs } = lastRead
  return sql`(id = ${id} and next_offset >= ${stored.next} and delivered_offset >= ${stored.delivered} and version >= ${stored.version}
    and exists (select 1 from ${store.table('queue_message')} where partition_id = ${partitionId}
      and log_offset = ${offset} and message_id = ${messageId} and appended_at_ms = ${appendedAtMs}))`
}

function forward(
  all: readonly CursorProgress[],
  column: string,
  to: (progress: CursorProgress) => bigint,
): Sql {
  const name = sql.ident(column)
  const arms = all.map((progress) => {
    const offset = sql`cast(${to(progress)} as bigint)`
    return sql` when id = ${progress.id} and ${name} < ${offset} then ${offset}`
  })
  return sql`${name} = case${sql.join(arms, '')} else ${name} end`
}
