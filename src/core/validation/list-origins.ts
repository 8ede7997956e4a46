/**
 * Matches the items of a parsed list to the stored items that they came from (their *origins*), so that
 * fields which a schema has stripped can be restored. Matching by position is not always enough: if the
 * schema sorts or filters the list, an item would receive another item's fields.
 */
import { isDeepStrictEqual } from 'node:util'

/**
 * Describes which lists in a value keep their order when a schema parses it: all (true), none (false), or a
 * separate answer for each field (a map).
 */
export type OrderedLists = boolean | ReadonlyMap<unknown, OrderedLists>

export interface Pairing {
  /** The items of these lists are paired by position. See list-order.ts. */
  readonly ordered: OrderedLists
  /**
   * How to match the items of all other lists. `certain` and `likely` can take quadratic time.
   * - `certain`: items are recognized by their values. An item that could have several origins gets none.
   * - `likely`: the same, but such an item gets the first of them.
   * - `none`: no item gets an origin.
   */
  readonly otherwise: 'certain' | 'likely' | 'none'
}

export const BY_POSITION: Pairing = { ordered: true, otherwise: 'none' }

/** Returns the pairing for one field of a value. */
export function pairingAt(pairing: Pairing, key: unknown): Pairing {
  const { ordered, otherwise } = pairing
  return typeof ordered === 'boolean' ? pairing : { ordered: ordered.get(key) ?? false, otherwise }
}

/** Returns the item of `sources` from which each item was parsed, or undefined. No source is used twice. */
export function originsOf(
  items: readonly unknown[],
  sources: readonly unknown[],
  { ordered, otherwise }: Pairing,
): unknown[] {
  if (ordered === true && items.length === sources.length) return [...sources]
  // Plain values have no fields to restore.
  if (otherwise === 'none' || !items.some(isObject) || !sources.some(isObject))
    return items.map(() => undefined)
  const unused = [...sources]

  function take(item: unknown, isCandidate: (source: unknown, index: number) => boolean): unknown {
    const index = unused.findIndex(isCandidate)
    if (index < 0) return undefined
    const candidates = otherwise === 'likely' ? 1 : unused.filter(isCandidate).length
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

/**
 * Counts the nested values that `parsed` and `source` have in common. Ignores case and surrounding
 * whitespace, which schemas often normalize.
 */
export function countCommonValues(parsed: unknown, source: unknown, seen = new Set<unknown>()): number {
  if (source === undefined || seen.has(parsed)) return 0
  const normalize = (value: unknown) => (typeof value === 'string' ? value.trim().toLowerCase() : value)
  if (!isObject(parsed) || parsed instanceof Date) return Number(agrees(normalize(parsed), normalize(source)))
  seen.add(parsed)
  return Object.entries(parsed).reduce(
    (sum, [name, value]) => sum + countCommonValues(value, Object(source)[name], seen),
    0,
  )
}

/**
 * Returns true if all fields that exist on both sides are equal, ignoring type coercions. `seen` guards
 * against cycles, which a job's input can have.
 */
function agrees(parsed: unknown, source: unknown, seen = new Set<unknown>()): boolean {
  if (parsed === undefined || source === undefined || seen.has(parsed)) return true
  if (parsed instanceof Date)
    return typeof source !== 'bigint' && parsed.getTime() === new Date(source as string).getTime()
  if (!isObject(parsed)) return !isObject(source) && String(parsed) === String(source)
  seen.add(parsed)
  return Object.entries(parsed).every(([name, value]) => agrees(value, Object(source)[name], seen))
}

export function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null
}
