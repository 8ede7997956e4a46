/** Treats rows, returned values and JSON strings as trees, so that they can be compared leaf by leaf. */

export type Leaf = string | number | boolean | null | undefined

/** Copies a value, applying `change` to each leaf. All items of a list have the same `path`. */
export function mapLeaves(
  value: unknown,
  path: string,
  change: (leaf: Leaf, path: string) => unknown,
): unknown {
  if (typeof value === 'string') {
    const inside = jsonWithin(value)
    return inside === undefined ? change(value, path) : mapLeaves(inside, path, change)
  }
  if (typeof value !== 'object' || value === null) return change(value as Leaf, path)
  if (Array.isArray(value)) return value.map((item) => mapLeaves(item, `${path}[]`, change))
  return Object.fromEntries(
    Object.entries(value).map(([name, item]) => [
      String(change(name, `${path} keys`)),
      mapLeaves(item, fieldPath(path, name), change),
    ]),
  )
}

/**
 * Appends a field name to a path. A name that looks like an id, such as a UUID, may change with each run, so it is
 * replaced by `*`.
 */
export function fieldPath(path: string, name: string): string {
  return `${path}.${/\d{10}|[\da-f]{12}/i.test(name) ? '*' : name}`
}

/** Parses a string that holds a JSON object or array, or returns undefined. Text columns often hold JSON. */
export function jsonWithin(text: string): object | undefined {
  if (!/^\s*[[{][\s\S]*[\]}]\s*$/.test(text)) return undefined
  try {
    const value = parseExactly(text)
    return typeof value === 'object' && value !== null ? value : undefined
  } catch {
    return undefined
  }
}

/** Like `JSON.parse`, but returns numbers with more than 15 digits as strings, so that no digit is lost. */
export function parseExactly(json: string): unknown {
  if (!/[\d.]{16}/.test(json)) return JSON.parse(json)
  return JSON.parse(
    json.replace(/"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*/g, (part) =>
      part.startsWith('"') || part.replace(/\D/g, '').length < 16 ? part : `"${part}"`,
    ),
  )
}
