import { chainOf, headlineOf, parseError } from '../../core/error-record.ts'
import { quoteUnsafeIntegers } from '../../core/text/large-integers.ts'
import { parseJsonOr } from '../../core/validation/json.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { ErrorView } from '../model/content.ts'
import type { Content, ContentOrigin } from '../model.ts'
import type { BoundedReader } from './reader.ts'

export const CONTENT_BYTES_MAX = 262_144

/**
 * The placeholder for an oversized value. Values are never truncated, because `redact` could miss a secret in
 * incomplete JSON.
 */
export const TOO_LARGE = '\u0001too large'

/** Returns SQL that selects a column, or `TOO_LARGE` if its value exceeds `maxBytes`. */
export function limited(column: string, maxBytes = CONTENT_BYTES_MAX): Sql {
  const name = sql.raw(column)
  return sql`case when octet_length(${name}) > ${maxBytes} then ${TOO_LARGE} else ${name} end as ${name}`
}

/** Applies the size limit and `redact`. The studio must pass all application data through this function. */
export function toContent({ redact, isExact }: BoundedReader, text: string, origin: ContentOrigin): Content {
  if (text === TOO_LARGE || (!isExact && text.length > CONTENT_BYTES_MAX))
    return { text: null, withheld: 'too-large' }
  if (redact === undefined) return { text, withheld: null }
  try {
    const value = redact(parseForRedact(text, origin), origin)
    if (value instanceof Promise) value.catch(() => {})
    else if (value !== undefined) return { text: JSON.stringify(value) ?? 'null', withheld: null }
  } catch {
    // Discard the error of `redact`, because its message may contain the secret.
  }
  return { text: null, withheld: 'redacted' }
}

/** Integers beyond 2^53 become strings, because `JSON.parse` would round them. */
function parseForRedact(text: string, { kind }: ContentOrigin): unknown {
  const value = parseJsonOr(quoteUnsafeIntegers(text), text)
  if (kind !== 'headers' || typeof value !== 'object' || value === null) return value
  return Object.fromEntries(Object.entries(value).map(([name, header]) => [name.toLowerCase(), header]))
}

/** Applies `redact` to the message of an error, or to an SQL statement. Returns null if it is hidden. */
export function redactText({ redact }: BoundedReader, text: string, origin: ContentOrigin): string | null {
  try {
    const value = redact === undefined ? text : redact(text, origin)
    if (value instanceof Promise) value.catch(() => {})
    return typeof value === 'string' ? value : null
  } catch {
    return null
  }
}

/** Returns the headline of a stored error. If `redact` hides it, its name and code remain. */
export function toReason(reader: BoundedReader, stored: string, name: string): string {
  const record = parseError(stored)
  const hidden = { ...record, ...record.causes?.at(-1), message: 'the message is hidden' }
  return redactText(reader, record.headline, { kind: 'error', name }) ?? headlineOf(hidden, record.during)
}

export function toErrorView(reader: BoundedReader, stored: string, name: string): ErrorView {
  return {
    headline: toReason(reader, stored, name),
    causes: chainOf(parseError(stored))
      .reverse()
      .map(({ code = null, frames = [], ...cause }) => ({
        name: cause.name,
        code,
        message: redactText(reader, cause.message, { kind: 'error', name }),
        frames,
      })),
  }
}

/** Returns SQL that selects the headline of a stored error. Other text is selected unchanged. */
export function headlineSql({ store }: BoundedReader, stored: Sql): Sql {
  const json = store.dialect.name === 'postgres' ? sql`cast(${stored} as json)` : stored
  return sql`case
    when ${stored} like '{"%' then coalesce(${json} ->> 'headline', ${json} ->> 'message')
    else ${stored}
  end`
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
