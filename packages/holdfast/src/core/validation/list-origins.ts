/**
 * To give a list's items the fields that a schema has stripped, Holdfast must know from which stored item each was
 * parsed. Positions alone would give an item the fields of another if the schema sorts or filters the list.
 */
import { isDeepStrictEqual } from 'node:util'
import { checkSchema, type StandardSchemaV1 } from './standard-schema.ts'

/**
 * - `position`: the schema is known to keep the order.
 * - `certain`: items are recognized by their values. An item that could have several origins gets none.
 * - `likely`: the same, but such an item gets the first of them.
 */
export type Pairing = 'position' | 'certain' | 'likely'

/** Finds out whether the schema keeps the order of lists, by giving it the stored value with its lists reversed. */
export async function pairingFor(schema: StandardSchemaV1, stored: unknown): Promise<Pairing> {
  try {
    const output = await checkSchema('value', schema, structuredClone(stored))
    const ofReversed = await checkSchema('value', schema, reverseLists(structuredClone(stored)))
    return isDeepStrictEqual(reverseLists(structuredClone(ofReversed)), structuredClone(output))
      ? 'position'
      : 'certain'
  } catch {
    return 'certain' // for example, the schema demands an order
  }
}

/** Returns the item of `sources` from which each item was parsed, or undefined. No source is used twice. */
export function originsOf(
  items: readonly unknown[],
  sources: readonly unknown[],
  pairing: Pairing,
): unknown[] {
  // Plain values have no fields to restore.
  if (!items.some(isObject)) return [...items]
  if (pairing === 'position' && items.length === sources.length) return [...sources]
  const unused = [...sources]

  function take(item: unknown, isCandidate: (source: unknown, index: number) => boolean): unknown {
    const index = unused.findIndex(isCandidate)
    if (index < 0) return undefined
    const candidates = pairing === 'likely' ? 1 : unused.filter(isCandidate).length
    // Among equal items, it does not matter which gets which source.
    if (candidates > 1 && candidates > items.filter((other) => isDeepStrictEqual(other, item)).length)
      return undefined
    return unused.splice(index, 1)[0]
  }

  const matches = items.map((item) => take(item, (source) => agrees(item, source)))
  if (items.length > sources.length) return matches
  return items.map((item, i) => {
    if (matches[i] !== undefined) return matches[i]
    const scores = unused.map((source) => countCommonValues(item, source))
    const best = Math.max(...scores)
    return take(item, (_, index) => scores[index] === best)
  })
}

/** Reverses each list of objects in place, at any depth. */
function reverseLists(value: unknown, seen = new Set<unknown>()): unknown {
  if (!isObject(value) || seen.has(value)) return value
  seen.add(value)
  if (Array.isArray(value) && value.some(isObject)) value.reverse()
  for (const part of value instanceof Map ? value.values() : Object.values(value)) reverseLists(part, seen)
  return value
}

/** Ignores case and spaces, which schemas often normalize. */
function countCommonValues(parsed: unknown, source: unknown, seen = new Set<unknown>()): number {
  if (source === undefined || seen.has(parsed)) return 0
  const normalize = (value: unknown) => (typeof value === 'string' ? value.trim().toLowerCase() : value)
  if (!isObject(parsed) || parsed instanceof Date) return Number(agrees(normalize(parsed), normalize(source)))
  seen.add(parsed)
  return Object.entries(parsed).reduce(
    (sum, [name, value]) => sum + countCommonValues(value, Object(source)[name], seen),
    0,
  )
}

/** True if the values that both sides have are equal, apart from coercions. A job's input can have cycles. */
function agrees(parsed: unknown, source: unknown, seen = new Set<unknown>()): boolean {
  if (parsed === undefined || source === undefined || seen.has(parsed)) return true
  if (parsed instanceof Date)
    return typeof source !== 'bigint' && parsed.getTime() === new Date(source as string).getTime()
  if (!isObject(parsed)) return !isObject(source) && String(parsed) === String(source)
  seen.add(parsed)
  return Object.entries(parsed).every(([name, value]) => agrees(value, Object(source)[name], seen))
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null
}
