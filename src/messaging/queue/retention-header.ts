/**
 * Each event carries its topic's retention settings in a header, so that they also apply to events that are
 * published from Python or relayed from another database. When the event enters the queue, the time at which
 * its `maxRetentionMs` expires is stored in the column `expires_at_ms`.
 */
import { RETENTION_HEADER } from '../broker/record.ts'

export interface EventRetention {
  /** The age at which a message is deleted if all registered groups have finished it. */
  readonly retentionMs: number
  /** How long messages are kept if a group has not finished them. Default: forever. */
  readonly maxRetentionMs?: number | undefined
}

export const EVENT_RETENTION_MS = 3_600_000

/** Returns the header that carries a topic's retention, or undefined if the topic uses the defaults. */
export function retentionHeader({ retentionMs, maxRetentionMs }: EventRetention) {
  if (retentionMs === EVENT_RETENTION_MS && maxRetentionMs === undefined) return undefined
  return { [RETENTION_HEADER]: `${retentionMs},${maxRetentionMs ?? ''}` }
}

/** The inverse of `retentionHeader`. */
export function retentionOf(headers: Readonly<Record<string, string>>): EventRetention {
  const [, retentionMs = EVENT_RETENTION_MS, maxMs] =
    /^(\d+),(\d{1,18})?$/.exec(headers[RETENTION_HEADER] ?? '') ?? []
  return { retentionMs: Number(retentionMs), maxRetentionMs: maxMs === undefined ? undefined : Number(maxMs) }
}

const SQLITE_HEADER = `(case when json_valid(headers) then headers ->> '$."${RETENTION_HEADER}"' end)`

/**
 * Reads `maxRetentionMs` from the column `headers`, for events that move within an SQLite file. Usually null. On
 * PostgreSQL, `queue_step` does that.
 */
export const MAX_RETENTION_SQL = `case when ${SQLITE_HEADER} glob '[0-9]*,[0-9]*'
    then cast(substr(${SQLITE_HEADER}, instr(${SQLITE_HEADER}, ',') + 1) as integer) end`
