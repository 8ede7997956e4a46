import { HoldfastError } from '../../core/errors/errors.ts'
import { type Check, checkArguments, show } from '../../core/validation/arguments.ts'
import { asVersion, type GivenVersion, type Version } from './version.ts'

/** A parsed `If-Match` or `If-None-Match` header. */
export type IfMatch =
  | { readonly kind: 'absent' }
  /** The header is `*`: the row must exist, but can have any version. */
  | { readonly kind: 'any' }
  | { readonly kind: 'tags'; readonly tags: readonly { readonly value: string; readonly weak: boolean }[] }

/**
 * A proxy that compresses a response appends a suffix to its ETag: `-gzip` (Apache, Caddy) or `--gzip`
 * (Jetty). If the response passes through several proxies, the ETag can have several suffixes.
 */
const CODING_SUFFIX = /(?:(?:--?|;)(?:gzip|br|brotli|deflate|zstd|compress)){1,3}$/i

/**
 * Returns the ETag of a version, for example `"42"`. A timestamp is percent-encoded.
 * @throws CONFIG_INVALID if an argument is invalid
 * @example
 * ```ts
 * const etag = toEtag('42') // '"42"'
 * ```
 */
export function toEtag(given: GivenVersion): string {
  const version = asVersion(given)
  checkArguments('toEtag', isVersion(version))
  return `"${tagOf(version)}"`
}

/**
 * Parses an `If-Match` or `If-None-Match` header. Removes suffixes such as `-gzip`, which compressing proxies
 * add to tags.
 * @throws PAYLOAD_INVALID if the header is neither `*` nor a list of entity tags
 * @see RFC 9110, 8.8.3, 13.1.1 and 13.1.2
 * @example
 * ```ts
 * const condition = parseIfMatch(request.headers.get('if-match') ?? undefined)
 * ```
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
 * Weak ETags (`W/"42"`) match too, although RFC 9110 requires strong comparison for `If-Match`. This is
 * necessary because compressing proxies make every ETag weak. It is safe because compression does not change
 * the row's version.
 * @throws CONFIG_INVALID if an argument is invalid
 * @example
 * ```ts
 * const status = fulfilsIfMatch(parseIfMatch('"41", "42"'), '42') ? 200 : 412
 * ```
 */
export function fulfilsIfMatch(condition: IfMatch, given: GivenVersion | undefined): boolean {
  const version = given === undefined ? given : asVersion(given)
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
  return typeof version === 'string' || `version must be an integer or a string, got ${show(version)}`
}

/** Encodes a version for an ETag. Escapes a hyphen that would look like a proxy's suffix, such as `-gzip`. */
function tagOf(version: Version): string {
  return encodeURIComponent(inUtc(version)).replace(/-(?=[a-z]*$)/i, '%2D')
}

/**
 * Converts a timestamp version to UTC. PostgreSQL prints a `timestamptz` in the session's time zone, so two
 * servers could otherwise produce different ETags for the same version.
 */
function inUtc(version: string): string {
  const match = /^(\d{4}-\d\d-\d\d) (\d\d:\d\d:\d\d)(\.\d+)?([+-]\d\d)(:\d\d)?$/.exec(version)
  if (match === null) return version
  const [, day, time, fraction = '', hours, minutes = ':00'] = match
  const instant = new Date(`${day}T${time}${hours}${minutes}`)
  if (Number.isNaN(instant.getTime())) return version
  return `${instant.toISOString().slice(0, 19).replace('T', ' ')}${fraction}+00`
}
