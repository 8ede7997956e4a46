import { parseJsonOr } from '../../../core/validation/json.ts'
import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Content, ContentOrigin } from '../model.ts'
import type { BoundedReader } from './reader.ts'

export const CONTENT_BYTES_MAX = 262_144

/**
 * The placeholder for an oversized value. Values are never truncated, because `redact` could miss a secret in
 * incomplete JSON.
 */
export const TOO_LARGE = '\u0001too large'

/** Returns SQL that selects a column, or `TOO_LARGE` if its value exceeds `bytesMax`. */
export function limited(column: string, bytesMax = CONTENT_BYTES_MAX): Sql {
  const name = sql.raw(column)
  return sql`case when octet_length(${name}) > ${bytesMax} then ${TOO_LARGE} else ${name} end as ${name}`
}

/** Applies the size limit and `redact`. The studio must pass all application data through this function. */
export function toContent({ redact }: BoundedReader, text: string, origin: ContentOrigin): Content {
  if (text === TOO_LARGE || text.length > CONTENT_BYTES_MAX) return { text: null, withheld: 'too-large' }
  if (redact === undefined) return { text, withheld: null }
  try {
    const value = redact(parseJsonOr(text, text), origin)
    if (value instanceof Promise) value.catch(() => {})
    else if (value !== undefined) return { text: JSON.stringify(value) ?? 'null', withheld: null }
  } catch {
    // Discard the error of `redact`, because its message may contain the secret.
  }
  return { text: null, withheld: 'redacted' }
}

export interface MessageContent {
  readonly topic: string
  readonly payload: string
  readonly headers: string | null
}

export function messageContent(reader: BoundedReader, { topic: name, payload, headers }: MessageContent) {
  return {
    payload: toContent(reader, payload, { kind: 'payload', name }),
    headers: toContent(reader, headers ?? '{}', { kind: 'headers', name }),
  }
}
