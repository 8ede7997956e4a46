/** Values as trees: rows, returned values and JSON in texts are compared leaf by leaf. */

/** A value without parts. */
export type Leaf = string | number | boolean | null | undefined

/** Rebuilds a value leaf by leaf. `path` names the place of a leaf and is the same for all items of a list. */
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

/** Fields whose names are ids share one path, as the items of a list do. */
export function fieldPath(path: string, name: string): string {
  return `${path}.${/\d{10}|[\da-f]{12}/i.test(name) ? '*' : name}`
}

/** The object or list that a text contains as JSON, as some libraries store it in a column of type text. */
export function jsonWithin(text: string): object | undefined {
  if (!/^\s*[[{][\s\S]*[\]}]\s*$/.test(text)) return undefined
  try {
    const value = parseExactly(text)
    return typeof value === 'object' && value !== null ? value : undefined
  } catch {
    return undefined
  }
}

/** JSON.parse that returns a number with more than 15 digits as a text, so that its last digits count. */
export function parseExactly(json: string): unknown {
  if (!/[\d.]{16}/.test(json)) return JSON.parse(json)
  return JSON.parse(
    json.replace(/"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*/g, (part) =>
      part.startsWith('"') || part.replace(/\D/g, '').length < 16 ? part : `"${part}"`,
    ),
  )
}
