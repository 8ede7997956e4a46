import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Transaction } from '../../../store/store.ts'
import type { Message } from '../broker.ts'
import type { CursorPosition, LogPosition } from './cursors.ts'

/** A stored cursor, and the end offset of its partition. The next appended message gets that offset. */
export interface CursorState extends CursorPosition {
  readonly end: bigint
}

/** Returns the state of each cursor, by id. Runs one statement, with two index lookups per cursor. */
export async function readCursorStates(
  tx: Transaction,
  cursorIds: readonly bigint[],
): Promise<ReadonlyMap<bigint, CursorState>> {
  const { store } = tx
  const rows = await tx.query<{
    id: string
    next_offset: string
    delivered_offset: string
    version: string
    end_offset: string
  }>(
    sql`select c.id, c.next_offset, c.delivered_offset, c.version, p.next_offset as end_offset
      from ${store.table('queue_cursor')} c join ${store.table('queue_partition')} p on p.id = c.partition_id
      where ${store.dialect.isOneOf(sql`c.id`, 'bigint', cursorIds)}`,
  )
  return new Map(
    rows.map((row) => [
      BigInt(row.id),
      {
        next: BigInt(row.next_offset),
        delivered: BigInt(row.delivered_offset),
        version: BigInt(row.version),
        end: BigInt(row.end_offset),
      },
    ]),
  )
}

interface Range {
  readonly partitionId: bigint
  readonly from: bigint
  readonly limit: number
  /** The last message that was read. If its offset now holds a different message, the store has lost data. */
  readonly lastRead: LogPosition | undefined
}

export interface LogEntry {
  readonly offset: bigint
  readonly message: Omit<Message, 'topic'>
  /** Size of payload and headers. */
  readonly bytes: number
  /** When the message was appended, by the store's clock. */
  readonly appendedAtMs: bigint
}

/** The limit on the total size of the messages read for one range. The first message may exceed it. */
export const RANGE_BYTES_MAX = 4 * 1024 * 1024

/** Messages above this size are loaded by a second statement, and only if they fit in `RANGE_BYTES_MAX`. */
const LARGE_FROM_BYTES = 8 * 1024

/** A small limit keeps the number of distinct prepared statements low. */
const RANGES_PER_READ_MAX = 8

/**
 * Returns the messages of each range, ordered by offset. Returns undefined for a range if `isReplaced`
 * detects data loss. All statements of `tx` must read the same snapshot.
 */
export async function readRanges(
  tx: Transaction,
  ranges: readonly Range[],
): Promise<(LogEntry[] | undefined)[]> {
  const found: (LogEntry[] | undefined)[] = []
  for (let i = 0; i < ranges.length; i += RANGES_PER_READ_MAX) {
    const part = ranges.slice(i, i + RANGES_PER_READ_MAX)
    const rows = await readRangeRows(tx, part)
    for (const [arm, range] of part.entries()) {
      const own = rows.filter((row) => Number(row.arm) === arm)
      found.push(isReplaced(range, own) ? undefined : await readLarge(tx, range, own))
    }
  }
  return found
}

/**
 * Detects data loss: returns true if another message now has the offset of `lastRead`. A missing row is
 * normal, because retention deletes old messages.
 */
function isReplaced({ lastRead }: Range, rows: readonly QueueMessageRow[]): boolean {
  if (lastRead === undefined) return false
  const row = rows.find(({ log_offset }) => BigInt(log_offset) === lastRead.offset)
  return (
    row !== undefined &&
    (row.message_id !== lastRead.messageId || BigInt(row.appended_at_ms) !== lastRead.appendedAtMs)
  )
}

interface QueueMessageRow {
  readonly arm: number
  readonly log_offset: string
  readonly message_id: string
  readonly message_key: string | null
  readonly bytes: number
  /** Payload and headers are null if the message is large. */
  readonly payload: string | null
  readonly headers: string | null
  readonly published_at_ms: string
  readonly appended_at_ms: string
}

const BYTES = sql`octet_length(payload) + octet_length(headers)`

/** Reads the messages of each range. Also reads the message just before it, which `isReplaced` checks. */
function readRangeRows(tx: Transaction, ranges: readonly Range[]): Promise<QueueMessageRow[]> {
  const table = tx.store.table('queue_message')
  const arms = ranges.map(
    ({ partitionId, from, limit }, i): Sql =>
      sql`select * from (select ${sql.raw(String(i))} as arm, log_offset, message_id, message_key, ${BYTES} as bytes,
        case when ${BYTES} <= ${LARGE_FROM_BYTES} then payload end as payload,
        case when ${BYTES} <= ${LARGE_FROM_BYTES} then headers end as headers, published_at_ms, appended_at_ms
        from ${table} where partition_id = ${partitionId} and log_offset >= ${from - 1n} order by log_offset limit ${limit + 1}) as part`,
  )
  return tx.query<QueueMessageRow>(sql.join(arms, ' union all '))
}

/** Returns the messages that fit in `RANGE_BYTES_MAX`, and loads their missing payloads. */
async function readLarge(
  tx: Transaction,
  { partitionId, from, limit }: Range,
  rows: readonly QueueMessageRow[],
): Promise<LogEntry[]> {
  // UNION ALL does not guarantee the row order of its subqueries.
  const sorted = rows
    .map((row) => ({ ...row, offset: BigInt(row.log_offset) }))
    .sort((a, b) => (a.offset < b.offset ? -1 : 1))
    .filter(({ offset }) => offset >= from)
    .slice(0, limit)
  let bytes = 0
  const end = sorted.findIndex((row, i) => {
    bytes += Number(row.bytes)
    return i > 0 && bytes > RANGE_BYTES_MAX
  })
  const fitting = end === -1 ? sorted : sorted.slice(0, end)
  const large = fitting.filter(({ payload }) => payload === null).map(({ offset }) => offset)
  const payloads = large.length === 0 ? undefined : await readQueuePayloads(tx, partitionId, large)
  return fitting.map((row) => ({
    offset: row.offset,
    message: {
      id: row.message_id,
      key: row.message_key,
      payload: row.payload ?? (payloads?.get(row.offset)?.payload as string),
      headers: JSON.parse(row.headers ?? (payloads?.get(row.offset)?.headers as string)) as Record<
        string,
        string
      >,
      publishedAtMs: Number(row.published_at_ms),
    },
    bytes: Number(row.bytes),
    appendedAtMs: BigInt(row.appended_at_ms),
  }))
}

async function readQueuePayloads(
  tx: Transaction,
  partitionId: bigint,
  offsets: readonly bigint[],
): Promise<ReadonlyMap<bigint, { payload: string; headers: string }>> {
  const rows = await tx.query<{ log_offset: string; payload: string; headers: string }>(
    sql`select log_offset, payload, headers from ${tx.store.table('queue_message')}
      where partition_id = ${partitionId} and ${tx.store.dialect.isOneOf(sql`log_offset`, 'bigint', offsets)}`,
  )
  return new Map(rows.map((row) => [BigInt(row.log_offset), row]))
}
