/** Reduces rows and responses to what a search compares. Pure. */
import type { SnapshotRow } from '../../race/oracle/outcome.ts'
import type { Response } from '../protocols/send.ts'
import type { PlainResponse } from './crash-replayer.ts'

/**
 * Timestamp columns that are not compared. ORMs often write a stale value back into them. This is harmless,
 * and reporting it would hide more important findings.
 */
const UPDATED_AT = /updated_?at$/i

/** Matches a JWT. Tokens are not compared: they hold a time in whole seconds, so they are equal or differ by chance. */
const JWT = /\beyJ[\w-]+\.eyJ[\w-]+\.[\w-]+/g

export function plainRow(row: SnapshotRow['r']): SnapshotRow['r'] {
  const columns = Object.entries(row).filter(([name]) => !UPDATED_AT.test(name))
  return Object.fromEntries(
    columns.map(([name, value]) => [name, typeof value === 'string' ? withoutJwts(value) : value]),
  )
}

function withoutJwts(text: string): string {
  return text.replace(JWT, '(a JWT)')
}

export function plainResponse({ status, headers, body }: Response): PlainResponse {
  // An HTML page includes a lot of data that is unrelated to the request, and would differ in harmless ways. So compare
  // only the title of an error page, and ignore the body of a successful one.
  const isPage = /html/.test(headers['content-type'] ?? '') && (status < 400 || /<html\b/i.test(body))
  const title = () => (status < 400 ? undefined : /<title>([^<]*)/i.exec(body)?.[1]?.replace(/\s+/g, ' '))
  return { status, location: headers.location, body: isPage ? title() : parsed(withoutJwts(body)) }
}

function parsed(body: string): unknown {
  try {
    return JSON.parse(body, (name, value) => (UPDATED_AT.test(name) ? undefined : value))
  } catch {
    return body
  }
}
