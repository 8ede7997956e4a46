import { randomInt } from 'node:crypto'
import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Store, Transaction } from '../../../store/store.ts'

/** Identifies a message in the log. The offset is not enough, because offsets are reused after a restore. */
export interface LogPosition {
  readonly offset: bigint
  readonly messageId: string
  readonly appendedAtMs: bigint
}

/** The position of a group in one partition. */
export interface CursorPosition {
  /** The group has acknowledged every message below this offset. */
  readonly next: bigint
  /** Every message below this offset was delivered at least once. */
  readonly delivered: bigint
  /**
   * Counts the writes, to detect a write that the store has lost. The offsets cannot show every loss, because
   * some writes leave them unchanged.
   */
  readonly version: bigint
}

/** A row of `queue_cursor`. */
export interface Cursor extends CursorPosition {
  readonly id: bigint
  readonly partitionId: bigint
}

/** A new position to store, with the values that `writeCursors` needs to detect data loss in the store. */
export interface CursorProgress extends Cursor {
  /** The position that the subscription last read from the store or wrote to it. */
  readonly stored: CursorPosition
  readonly lastRead: LogPosition
}

interface GroupName {
  readonly topic: string
  readonly group: string
}

/**
 * Creates the cursors of a group for all partitions of a topic. Existing cursors do not change. All
 * partitions are registered together, because retention keeps messages only for groups that have a cursor.
 */
export async function registerGroup(
  store: Store,
  { topic, group }: GroupName,
  from: 'earliest' | 'latest',
): Promise<void> {
  const start = sql.raw(from === 'latest' ? 'p.next_offset' : 'p.first_offset')
  // The ids are random. A counter would reuse ids after a restore or failover, and a running subscription
  // could then move another group's cursor.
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

/** Returns a group's cursor, or undefined if the partition or the cursor does not exist. */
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

/** A small limit keeps the number of distinct prepared statements low. */
const CURSORS_PER_STATEMENT = 8

/**
 * Stores the progress of several subscriptions. Returns the ids of the updated cursors.
 *
 * A cursor is not updated if the store has lost commits, because the offsets may now belong to different
 * messages. There are two signs of such a loss. Either the stored cursor has moved backward since the
 * subscription last saw it, or the message that was read last is no longer at its offset.
 *
 * A cursor only moves forward. A process that has lost its lease may still write a position. This is safe,
 * because all messages below that position were acknowledged.
 */
export async function writeCursors(
  tx: Transaction,
  all: readonly CursorProgress[],
): Promise<ReadonlySet<bigint>> {
  const written = new Set<bigint>()
  // All processes lock the rows in the same order, so that they cannot deadlock.
  const sorted = [...all].sort((a, b) => (a.id < b.id ? -1 : 1))
  for (let i = 0; i < sorted.length; i += CURSORS_PER_STATEMENT) {
    const part = sorted.slice(i, i + CURSORS_PER_STATEMENT)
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
