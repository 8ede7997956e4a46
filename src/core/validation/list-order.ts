/**
 * Finds out which lists in a value a validation schema leaves in their original order. A schema is opaque, so
 * Holdfast probes it: it rearranges the stored lists, applies the schema, and checks that the items of the
 * output have moved in the same way.
 *
 * One probe is not enough, because reversing the input also reverses the output of a schema that itself
 * reverses the list. A second probe, which rotates the list, detects such a schema. In a list of two items,
 * however, reversing and rotating are the same. Such lists get a third probe.
 */
import { isDeepStrictEqual, types } from 'node:util'
import { countCommonValues, isObject, type OrderedLists } from './list-origins.ts'
import { checkSchema, type StandardSchemaV1 } from './standard-schema.ts'

/** A rearrangement of a list. Returns the original index of the item that moves to `index`. */
type Move = (index: number, length: number) => number

const MOVES: readonly Move[] = [
  (index, length) => length - 1 - index,
  (index, length) => (index + 1) % length,
]

/** The values at the same path in the stored input and in several outputs of the schema. */
type Sample = readonly [
  stored: unknown,
  output: unknown,
  /** A second output for the stored value. It differs where the schema generates values, such as random ids. */
  again: unknown,
  ...probes: unknown[],
]

/**
 * Finds the lists in `stored` whose order the schema keeps, by applying it up to six times. Never rejects.
 */
export async function findOrderedLists(schema: StandardSchemaV1, stored: unknown): Promise<OrderedLists> {
  const lists = listsIn(stored)
  if (lists.length === 0) return true

  async function parse(change?: (list: unknown[]) => unknown): Promise<unknown> {
    const copy = structuredClone(stored)
    if (change !== undefined) for (const list of listsIn(copy)) change(list)
    return checkSchema('value', schema, copy)
  }
  const parseMoved = (move: Move) =>
    parse((list) =>
      Object.assign(
        list,
        list.map((_, index) => list[move(index, list.length)]),
      ),
    )
  // The third probe removes the second item from each list of two. If the schema rejects the shorter list, it
  // replaces that item with a copy of the first instead.
  const parseWithoutSeconds = () =>
    parse((list) => list.length === 2 && list.pop())
      .catch(() => parse((list) => list.length === 2 && list.fill(list[0])))
      .catch(() => undefined)

  try {
    const output = await parse()
    const moved = await Promise.all(MOVES.map(parseMoved))
    const withoutSeconds = lists.some(({ length }) => length === 2) ? await parseWithoutSeconds() : undefined
    return orderedIn([stored, output, await parse(), withoutSeconds, ...moved], new Map())
  } catch {
    return false // for example, the schema demands an order
  }
}

/** Checks the order of each outermost list together with the lists inside it. */
function orderedIn(sample: Sample, seen: Map<unknown, OrderedLists>): OrderedLists {
  const [stored, output, again, withoutSeconds, ...moved] = sample
  if (Array.isArray(output))
    return (
      MOVES.every((move, index) => hasMoved(move, [stored, output, again], moved[index], new Set())) &&
      !hasSwappedPair(output, withoutSeconds, new Set())
    )
  if (!isObject(output) || seen.has(output)) return seen.get(output) ?? false
  const parts = new Map<unknown, OrderedLists>()
  seen.set(output, parts)
  for (const key of keysOf(output)) parts.set(key, orderedIn(sampleAt(sample, key), seen))
  return parts
}

/** True if `probe` equals the output with its lists moved, apart from generated values. */
function hasMoved(move: Move, sample: Sample, probe: unknown, ancestors: Set<unknown>): boolean {
  const [stored, output, again] = sample
  const keys = keysOf(output)
  if (keys.length === 0)
    return isDeepStrictEqual(output, probe) || (stored === undefined && !isDeepStrictEqual(output, again))
  if (ancestors.has(output)) return true
  ancestors.add(output)
  const isMoved = isListOfObjects(output)
  const isEqual =
    keys.length === keysOf(probe).length &&
    keys.every((key, index) =>
      hasMoved(
        move,
        sampleAt(sample, isMoved ? move(index, keys.length) : key),
        partOf(probe, key),
        ancestors,
      ),
    )
  ancestors.delete(output)
  return isEqual
}

/**
 * Returns true if the schema has swapped the items of a list of two. `probe` is the schema's output for the
 * first stored item alone, so the items are swapped if it resembles the second item of `output` more than the
 * first.
 */
function hasSwappedPair(output: unknown, probe: unknown, seen: Set<unknown>): boolean {
  if (!isObject(probe) || seen.has(output)) return false
  seen.add(output)
  if (!isListOfObjects(output) || output.length > 2)
    return keysOf(output).some((key) => hasSwappedPair(partOf(output, key), partOf(probe, key), seen))
  const first = partOf(probe, 0)
  return (
    countCommonValues(first, output[1]) > countCommonValues(first, output[0]) ||
    hasSwappedPair(output[0], first, seen)
  )
}

/** Returns all lists in `value` that contain several objects, at any depth. */
function listsIn(value: unknown): unknown[][] {
  const found = new Set([value])
  // A Set also iterates over the members that are added meanwhile.
  for (const one of found) for (const key of keysOf(one)) found.add(partOf(one, key))
  return [...found].filter(isListOfObjects)
}

function isListOfObjects(value: unknown): value is unknown[] {
  return Array.isArray(value) && value.length > 1 && value.some(isObject)
}

function keysOf(value: unknown): unknown[] {
  if (Array.isArray(value) || types.isMap(value)) return [...value.keys()]
  return isObject(value) && !ArrayBuffer.isView(value) ? Object.keys(value) : []
}

function partOf(value: unknown, key: unknown): unknown {
  return types.isMap(value) ? value.get(key) : Object(value)[key as string]
}

function sampleAt(sample: Sample, key: unknown): Sample {
  return sample.map((value) => partOf(value, key)) as unknown as Sample
}
