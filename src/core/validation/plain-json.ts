/**
 * The usual case of the encoders in json.ts and codec.ts: a value that consists only of what `JSON.parse` returns. It
 * needs no conversion, and has no problem whose path they would have to name. Finding that out allocates next to
 * nothing, so a large payload costs little more than `JSON.stringify`.
 */
import { namedKeysOf } from './array-properties.ts'
import { NESTING_MAX } from './nesting.ts'

/** How `JSON.stringify` writes a NUL character and an unpaired surrogate. */
const UNSTORABLE = /\\u(?:0000|d[89a-f])/

/**
 * Returns the JSON of a plain value, or undefined if the caller must look at the value more closely. The search ends once
 * the JSON must exceed `maxBytes`, because a value that shares its parts can be huge as JSON. Never throws.
 */
export function stringifyIfPlain(value: unknown, maxBytes: number): string | undefined {
  try {
    if (countDown(value, maxBytes, NESTING_MAX) < 0) return undefined
    const text = JSON.stringify(value)
    return UNSTORABLE.test(text) ? undefined : text
  } catch {
    return undefined // a getter has thrown
  }
}

/** Subtracts a lower bound of the size of `value` from `left`. The result is negative if a part is not plain. */
function countDown(value: unknown, left: number, levels: number): number {
  if (typeof value === 'string') return left - 1 - value.length
  if (typeof value === 'boolean' || value === null) return left - 1
  if (typeof value === 'number') return Number.isFinite(value) ? left - 1 : -1
  if (typeof value !== 'object' || levels === 0 || !isPlainContainer(value)) return -1
  let rest = left - 1
  if (Array.isArray(value)) {
    for (let i = 0; i < value.length && rest >= 0; i++) rest = countDown(value[i], rest, levels - 1)
    return rest
  }
  for (const name in value) {
    const member = (value as Record<string, unknown>)[name]
    if (member !== undefined) rest = countDown(member, rest, levels - 1)
    if (rest < 0) break
  }
  return rest
}

/** The results of postgres.js are arrays whose `count` and `command` are not enumerable. */
function isPlainContainer(value: object): boolean {
  const prototype = Object.getPrototypeOf(value)
  const isPlain = Array.isArray(value)
    ? prototype === Array.prototype &&
      !('count' in value || 'command' in value) &&
      namedKeysOf(value).length === 0
    : prototype === Object.prototype
  return isPlain && !('toJSON' in value) && Object.getOwnPropertySymbols(value).length === 0
}
