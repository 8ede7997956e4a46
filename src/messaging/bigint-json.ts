/** JSON for messages. Other languages write 64-bit integers, which `JSON.parse` would round. */
import { randomUUID } from 'node:crypto'
import { parseJsonOr } from '../core/validation/json.ts'

/** Parses JSON, and returns an integer above 2^53 as a bigint. Returns undefined if the text is not JSON. */
export function parseJsonWithBigints(text: string): unknown {
  const value = parseJsonOr(text, undefined)
  if (value === undefined || !LONG.test(text)) return value
  const mark = randomUUID()
  const marked = replaceUnsafeIntegers(text, (digits) => `"${mark}${digits}"`)
  if (marked === text) return value
  try {
    return JSON.parse(marked, (_, member) =>
      typeof member === 'string' && member.startsWith(mark) ? BigInt(member.slice(mark.length)) : member,
    )
  } catch {
    return undefined // nested too deeply for a reviver
  }
}

/** Writes numbers above 2^53 with an exponent, so that `parseJsonWithBigints` returns them as numbers again. */
export function withExponents(json: string): string {
  return LONG.test(json) ? replaceUnsafeIntegers(json, (digits) => Number(digits).toExponential()) : json
}

const LONG = /\d{16}/

/** `json` must be valid. */
function replaceUnsafeIntegers(json: string, replace: (digits: string) => string): string {
  let isInString = false
  return json.replace(/\\.|"|-?\d[\d.eE+-]*/g, (token) => {
    if (token === '"') isInString = !isInString
    const isUnsafe = !isInString && /^-?\d{16,}$/.test(token) && !Number.isSafeInteger(Number(token))
    return isUnsafe ? replace(token) : token
  })
}
