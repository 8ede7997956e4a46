import { type Check, checkArguments, show } from '../core/arguments.ts'
import { HoldfastError } from '../core/errors.ts'
import type { Version } from './version.ts'

/** The condition that a request puts on the row's version. */
export type IfMatch =
  | { readonly kind: 'absent' }
  /** `*`: any version, but the row must exist. */
  | { readonly kind: 'any' }
  | { readonly kind: 'tags'; readonly tags: readonly { readonly value: string; readonly weak: boolean }[] }

/**
 * Proxies append the content coding to a tag: `-gzip` (Apache, Caddy), `--gzip` (Jetty). A chain appends
 * several.
 */
const CODING_SUFFIX = /(?:(?:--?|;)(?:gzip|br|brotli|deflate|zstd|compress)){1,3}$/i

/** Returns the ETag of a version, for example `"42"`. A timestamp is percent-encoded. */
export function toEtag(version: Version): string {
  checkArguments('toEtag', isVersion(version))
  return `"${tagOf(version)}"`
}

/**
 * Parses an `If-Match` or `If-None-Match` header. Removes suffixes such as `-gzip`, which compressing proxies
 * add to tags.
 * @throws PAYLOAD_INVALID if it is neither `*` nor a list of entity tags
 * @see RFC 9110, 8.8.3, 13.1.1 and 13.1.2
 */
export function parseIfMatch(header: string | undefined): IfMatch {
  if (header !== undefined && header !== null && typeof header !== 'string')
    throw new HoldfastError('PAYLOAD_INVALID', {
      subject: 'If-Match',
      issues: [{ path: '$', message: `must be a single string, got ${show(header)}` }],
    })
  const text = header?.trim()
  if (text === undefined || text === '') return { kind: 'absent' }
  if (text === '*') return { kind: 'any' }
  const tags: { value: string; weak: boolean }[] = []
  // Empty members (",,") are allowed in a list; a comma inside the quotes belongs to the tag.
  const member = /[\s,]*(W\/)?"([\x21\x23-\x7e\x80-\xff]*)"\s*(?:,[\s,]*|$)/y
  while (member.lastIndex < text.length) {
    const at = member.lastIndex
    const match = member.exec(text)
    if (match === null) {
      throw new HoldfastError('PAYLOAD_INVALID', {
        subject: 'If-Match',
        issues: [{ path: '$', message: `not a list of entity tags at character ${at + 1}` }],
      })
    }
    tags.push({ value: (match[2] as string).replace(CODING_SUFFIX, ''), weak: match[1] !== undefined })
  }
  return { kind: 'tags', tags }
}

/**
 * Returns whether the row's version fulfils the condition. Pass undefined if the row does not exist. Returns
 * true if the header is absent, so check for that case yourself and respond with status 428.
 *
 * Weak tags match too, although RFC 9110 prescribes strong comparison for `If-Match`. Compressing proxies
 * weaken every tag, and a version identifies one state of the row in any encoding.
 */
export function fulfilsIfMatch(condition: IfMatch, version: Version | undefined): boolean {
  checkArguments(
    'fulfilsIfMatch',
    ['absent', 'any', 'tags'].includes(condition?.kind) ||
      `condition must be the result of parseIfMatch, got ${show(condition)}`,
    version === undefined || isVersion(version),
  )
  switch (condition.kind) {
    case 'absent':
      return true
    case 'any':
      return version !== undefined
    case 'tags':
      return version !== undefined && condition.tags.some(({ value }) => value === tagOf(version))
  }
}

function isVersion(version: unknown): Check {
  return (
    typeof version === 'bigint' ||
    typeof version === 'string' ||
    `version must be a bigint or a string, got ${show(version)}`
  )
}

/** Escapes a hyphen that could be mistaken for the beginning of a proxy's suffix. */
function tagOf(version: Version): string {
  return typeof version === 'bigint'
    ? version.toString()
    : encodeURIComponent(inUtc(version)).replace(/-(?=[a-z]*$)/i, '%2D')
}

/**
 * PostgreSQL prints a `timestamptz` in the session's time zone, which can differ between two servers of one
 * service.
 */
function inUtc(version: string): string {
  const match = /^(\d{4}-\d\d-\d\d) (\d\d:\d\d:\d\d)(\.\d+)?([+-]\d\d)(:\d\d)?$/.exec(version)
  if (match === null) return version
  const [, day, time, fraction = '', hours, minutes = ':00'] = match
  const instant = new Date(`${day}T${time}${hours}${minutes}`)
  if (Number.isNaN(instant.getTime())) return version
  return `${instant.toISOString().slice(0, 19).replace('T', ' ')}${fraction}+00`
}
