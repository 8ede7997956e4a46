/**
 * Serializes a value for use as a cache key. Two values produce the same string only if they are deeply
 * equal. Ignores the order of object keys, map entries and set elements, and treats `undefined` as `null`.
 */
export function canonical(value: unknown): string {
  switch (typeof value) {
    case 'string':
      return JSON.stringify(value)
    case 'number':
      return Object.is(value, -0) ? '0' : String(value)
    case 'bigint':
      // 1n and 1 produce the same string, because only some input formats distinguish bigints from numbers.
      return String(value)
    case 'boolean':
      return value ? 'true' : 'false'
    case 'undefined':
      return 'null'
    case 'object':
      break
    default:
      throw new TypeError(`cannot serialize a ${typeof value}`)
  }
  if (value === null) return 'null'
  if (Array.isArray(value)) return `[${value.map(canonical).join(',')}]`
  if (value instanceof Set) return `#{${[...value].map(canonical).sort().join(',')}}`
  if (value instanceof Map) {
    return `<${[...value]
      .map(([k, v]) => `${canonical(k)}:${canonical(v)}`)
      .sort()
      .join(',')}>`
  }
  return `{${Object.entries(value)
    .map(([k, v]) => `${JSON.stringify(k)}:${canonical(v)}`)
    .sort()
    .join(',')}}`
}
