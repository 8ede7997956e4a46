/** Writes JSON with sorted keys and without whitespace, so that equal values produce equal strings. */
import { createHash, type Hash, hash } from 'node:crypto'

interface Member {
  readonly name: string
  /** The name as JSON, with its colon. */
  readonly label: string
}

interface Shape {
  readonly names: readonly string[]
  readonly sorted: readonly Member[]
}

/** A string that grows in small steps is expensive to collect, unless it is passed on early. */
const CHUNK_LENGTH = 16_000

/** Returns the hash of the sorted text in base64url. */
export function hashSortedJson(algorithm: 'sha1' | 'sha256', value: unknown, sortBy: keyof Member): string {
  // Most texts have one chunk, and hashing it in one call is several times faster.
  let streamed: Hash | undefined
  let last: string | undefined
  writeSortedJson(value, sortBy, (chunk) => {
    if (last !== undefined) streamed = (streamed ?? createHash(algorithm)).update(last)
    last = chunk
  })
  return streamed?.update(last ?? '').digest('base64url') ?? hash(algorithm, last ?? '', 'base64url')
}

/**
 * Passes the text to `output` in chunks. The value must be plain JSON data, such as a result of `JSON.parse`. Keys are
 * sorted by their `name`, as in RFC 8785, or by their `label`, which is their text in JSON. Both orders are in use,
 * because stored hashes depend on them.
 */
export function writeSortedJson(value: unknown, sortBy: keyof Member, output: (chunk: string) => void): void {
  /** The latest object at each depth. The items of a list usually have the same keys, which are then sorted once. */
  const shapes: Shape[] = []
  let text = ''
  write(value, 0)
  output(text)

  function write(given: unknown, depth: number): void {
    if (text.length > CHUNK_LENGTH) {
      output(text)
      text = ''
    }
    if (typeof given !== 'object' || given === null) text += JSON.stringify(given) ?? ''
    else if (Array.isArray(given)) writeItems(given, depth)
    else writeMembers(given as Record<string, unknown>, depth)
  }

  function writeItems(items: readonly unknown[], depth: number): void {
    text += '['
    for (let i = 0; i < items.length; i++) {
      if (i > 0) text += ','
      write(items[i], depth + 1)
    }
    text += ']'
  }

  function writeMembers(given: Record<string, unknown>, depth: number): void {
    let separator = ''
    text += '{'
    for (const { name, label } of membersOf(Object.keys(given), depth)) {
      if (given[name] === undefined) continue
      text += separator + label
      separator = ','
      write(given[name], depth + 1)
    }
    text += '}'
  }

  function membersOf(names: readonly string[], depth: number): readonly Member[] {
    const last = shapes[depth]
    if (last?.names.length === names.length && names.every((name, i) => name === last.names[i]))
      return last.sorted
    const sorted = names
      .map((name) => ({ name, label: `${JSON.stringify(name)}:` }))
      .sort((a, b) => (a[sortBy] < b[sortBy] ? -1 : 1))
    shapes[depth] = { names, sorted }
    return sorted
  }
}
