import { type Sql, sql } from '../../store/sql.ts'
import type { Transaction } from '../../store/transaction.ts'
import type { Message } from '../broker.ts'
import type { CursorPosition } from './cursors.ts'

/** A stored cursor and the end of its partition, which is the offset of the next message. */
export interface StoredPlace extends CursorPosition {
  readonly end: bigint
}

/** Returns the places of these cursors by id. One statement with two index lookups per cursor. */
export async function readPlaces(
  tx: Transaction,
  cursorIds: readonly bigint[],
): Promise<ReadonlyMap<bigint, StoredPlace>> {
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

export interface Range {
  readonly partitionId: bigint
  readonly from: bigint
  readonly limit: number
  /** The message before `from`, which shows whether the log is still the one that was read. */
  readonly lastRead: LogPosition | undefined
}

export interface LogEntry {
  readonly offset: bigint
  readonly message: Omit<Message, 'topic'>
  /** Size of payload and headers. */
  readonly bytes: number
  /** On the store's clock. */
  readonly appendedAtMs: bigint
}

/** Names one message for good. An offset alone can belong to another message after the store went back in time. */
export interface LogPosition {
  readonly offset: bigint
  readonly messageId: string
  readonly appendedAtMs: bigint
}

/** The messages of one range have at most this many bytes together, unless the first one alone has more. */
export const RANGE_BYTES_MAX = 4 * 1024 * 1024

/** Larger payloads are read separately, after their sizes are known. */
const LARGE_FROM_BYTES = 8 * 1024

/** Limits the number of different statement texts. */
const RANGES_MAX = 8

/**
 * Returns the first messages of each range, in order of their offsets, or undefined if another message has the offset of
 * `lastRead`. The transaction must have one snapshot.
 */
export async function readRanges(
  tx: Transaction,
  ranges: readonly Range[],
): Promise<(LogEntry[] | undefined)[]> {
  const found: (LogEntry[] | undefined)[] = []
  for (let i = 0; i < ranges.length; i += RANGES_MAX) {
    const part = ranges.slice(i, i + RANGES_MAX)
    const rows = await readRows(tx, part)
    for (const [arm, range] of part.entries()) {
      const own = rows.filter((row) => Number(row.arm) === arm)
      found.push(isReplaced(range, own) ? undefined : await readLarge(tx, range, own))
    }
  }
  return found
}

/** A missing row proves nothing, because retention deletes rows. */
function isReplaced({ lastRead }: Range, rows: readonly Row[]): boolean {
  if (lastRead === undefined) return false
  const row = rows.find(({ log_offset }) => BigInt(log_offset) === lastRead.offset)
  return (
    row !== undefined &&
    (row.message_id !== lastRead.messageId || BigInt(row.appended_at_ms) !== lastRead.appendedAtMs)
  )
}

interface Row {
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

/** Reads each range together with the row before it. */
function readRows(tx: Transaction, ranges: readonly Range[]): Promise<Row[]> {
  const table = tx.store.table('queue_message')
  const arms = ranges.map(
    ({ partitionId, from, limit }, i): Sql =>
      sql`select * from (select ${sql.raw(String(i))} as arm, log_offset, message_id, message_key, ${BYTES} as bytes,
        case when ${BYTES} <= ${LARGE_FROM_BYTES} then payload end as payload,
        case when ${BYTES} <= ${LARGE_FROM_BYTES} then headers end as headers, published_at_ms, appended_at_ms
        from ${table} where partition_id = ${partitionId} and log_offset >= ${from - 1n} order by log_offset limit ${limit + 1}) as part`,
  )
  return tx.query<Row>(sql.join(arms, ' union all '))
}

/** Leaves out the messages that do not fit into `RANGE_BYTES_MAX`, and reads the large payloads of the others. */
async function readLarge(
  tx: Transaction,
  { partitionId, from, limit }: Range,
  rows: readonly Row[],
): Promise<LogEntry[]> {
  // UNION ALL does not keep the order of its arms.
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
  const payloads = large.length === 0 ? undefined : await readPayloads(tx, partitionId, large)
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

async function readPayloads(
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
