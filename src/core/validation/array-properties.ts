import { isDeepStrictEqual } from 'node:util'

/** Above this length, a list of an array's keys costs more memory than a copy of the array. */
const LONG = 10_000

/** Returns the names of an array's enumerable properties, without its indexes. */
export function namedKeysOf(list: readonly unknown[]): string[] {
  // `Object.keys` creates a string for each index. The comparison looks at the other keys alone.
  if (list.length > LONG && isDeepStrictEqual(list, list.slice())) return []
  const keys = Object.keys(list)
  if (keys.at(-1) === String(list.length - 1)) return [] // the indexes come first
  return keys.slice(keys.findLastIndex((key) => /^\d+$/.test(key)) + 1)
}
