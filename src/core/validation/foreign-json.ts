/** JSON from a language with 64-bit integers, which `JSON.parse` would silently round. */
import { HoldfastError } from '../errors/errors.ts'
import { quoteRoundedIntegers } from '../text/large-integers.ts'
import { encodeJson, parseJsonOr } from './json.ts'

export const WOULD_BE_ROUNDED = 'an integer beyond 2^53 would be rounded; send it as a string'

/**
 * Parses JSON, and rejects an integer that JavaScript would round.
 * @throws PAYLOAD_INVALID
 */
export function parseForeignJson(subject: string, text: string): unknown {
  const invalid = (message: string) =>
    new HoldfastError('PAYLOAD_INVALID', { subject, issues: [{ path: '$', message }] })
  const value = parseJsonOr(text, undefined)
  if (value === undefined) throw invalid('the text is not JSON')
  if (quoteRoundedIntegers(text) !== text) throw invalid(WOULD_BE_ROUNDED)
  return value
}

/**
 * Parses JSON that must not be rejected, such as a refusal, and returns an integer that would be rounded as a string.
 * Returns undefined if the text is not JSON.
 */
export function parseKeepingDigits(text: string): unknown {
  return parseJsonOr(text, undefined) === undefined
    ? undefined
    : parseJsonOr(quoteRoundedIntegers(text), undefined)
}

/** Parses the input of a work item, or a signal. @throws PAYLOAD_INVALID */
export function parseOptionalJson(subject: string, json: string | undefined): unknown {
  if (json === undefined) return undefined
  const value = parseForeignJson(subject, json)
  encodeJson(subject, value, Number.POSITIVE_INFINITY) // the engine would accept 1e999 as Infinity
  return value
}
