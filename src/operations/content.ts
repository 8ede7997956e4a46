import { type Sql, sql } from '../store/index.ts'
import type { Content, ContentOrigin } from './model.ts'
import type { BoundedReader } from './reader.ts'

export const CONTENT_BYTES_MAX = 262_144

/** Replaces a value that is too large. A part of the value would not be JSON, so `redact` could miss a secret in it. */
export const TOO_LARGE = '\u0001too large'

/** Selects a column with data of the application, for `toContent`. */
export function limited(column: string, bytesMax = CONTENT_BYTES_MAX): Sql {
  const name = sql.raw(column)
  return sql`case when octet_length(${name}) > ${bytesMax} then ${TOO_LARGE} else ${name} end as ${name}`
}

/** All data of the application passes through this function before it is returned or searched. */
export function toContent({ redact }: BoundedReader, text: string, origin: ContentOrigin): Content {
  if (text === TOO_LARGE || text.length > CONTENT_BYTES_MAX) return { text: null, withheld: 'too-large' }
  if (redact === undefined) return { text, withheld: null }
  try {
    const value = redact(parse(text), origin)
    if (value instanceof Promise) value.catch(() => {})
    else if (value !== undefined) return { text: JSON.stringify(value) ?? 'null', withheld: null }
  } catch {
    // The error may quote the value.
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

function parse(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return text
  }
}
