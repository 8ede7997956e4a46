import { HoldfastError } from '../../core/errors/errors.ts'
import { encodeJson } from '../../core/validation/json.ts'

const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|\d[\d.eE+-]*/g

/**
 * Parses JSON from a language with 64-bit integers, and rejects an integer that JavaScript would round.
 * @throws PAYLOAD_INVALID
 */
export function parseExactJson(subject: string, text: string): unknown {
  const invalid = (message: string) =>
    new HoldfastError('PAYLOAD_INVALID', { subject, issues: [{ path: '$', message }] })
  let value: unknown
  try {
    value = JSON.parse(text)
  } catch {
    throw invalid('the text is not JSON')
  }
  if (!/\d{16}/.test(text)) return value
  for (const [token] of text.matchAll(STRING_OR_NUMBER)) {
    if (/^\d{16,}$/.test(token) && String(Number(token)) !== token)
      throw invalid('an integer beyond 2^53 would be rounded; send it as a string')
  }
  return value
}

/** Parses the input of a work item, or a signal. @throws PAYLOAD_INVALID */
export function parseOptionalJson(subject: string, json: string | undefined): unknown {
  if (json === undefined) return undefined
  const value = parseExactJson(subject, json)
  encodeJson(subject, value, Number.POSITIVE_INFINITY) // the engine would accept 1e999 as Infinity
  return value
}
