import { sql } from '../../store/sql/sql.ts'
import type { Message } from '../broker/broker.ts'

/** Parked messages and dead letters are read in pages of at most this many rows and bytes. */
export const PAGE_MAX = 100
const PAGE_BYTES_MAX = 4 * 1024 * 1024

export const MESSAGE_BYTES = sql`octet_length(payload) + coalesce(octet_length(headers), 0)`

/** Returns the ids of the leading rows that fit into one page. Always includes the first row. */
export function fittingIds(rows: readonly { readonly id: string; readonly bytes: number }[]): string[] {
  let total = 0
  return rows.flatMap(({ id, bytes }, i) => {
    total += Number(bytes)
    return i === 0 || total <= PAGE_BYTES_MAX ? [id] : []
  })
}

export interface MessageRow {
  readonly message_id: string
  readonly topic: string
  readonly message_key: string | null
  readonly payload: string
  readonly headers: string | null
  readonly published_at_ms: string | number | null
}

export function messageOfInboxRow(row: MessageRow): Message {
  return {
    id: row.message_id,
    topic: row.topic,
    key: row.message_key,
    payload: row.payload,
    headers: row.headers === null ? {} : (JSON.parse(row.headers) as Record<string, string>),
    publishedAtMs: Number(row.published_at_ms ?? 0),
  }
}
