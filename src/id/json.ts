/**
 * A replacer for `JSON.stringify` that writes bigints as decimal strings. Most parsers, including
 * `JSON.parse`, silently round numbers above 2^53. Use `decimal.decode` to parse the strings.
 * @example
 * ```ts
 * JSON.stringify({ id: 2n ** 63n }, bigintsAsText) // '{"id":"9223372036854775808"}'
 * ```
 */
export function bigintsAsText(_key: string, value: unknown): unknown {
  return typeof value === 'bigint' ? value.toString() : value
}
