/**
 * Converts any value to JSON-compatible data that can be compared and printed.
 * - Bigints, bytes, NaN and infinities become strings.
 * - Maps and sets become arrays. Errors become their name and message.
 * - A circular reference becomes `[circular]`.
 * - An object that throws when it is read (in a getter, `toJSON` or a Proxy) becomes `[unreadable]`.
 */
export function toPlainValue(value: unknown, above: readonly unknown[] = []): unknown {
  switch (typeof value) {
    case 'bigint':
      return `${value}n`
    case 'number':
      return Number.isFinite(value) ? value : String(value)
    case 'function':
    case 'symbol':
      return undefined
    case 'object':
      break
    default:
      return value
  }
  if (value === null) return null
  if (above.includes(value)) return '[circular]'
  try {
    return plainObject(value, above)
  } catch {
    return '[unreadable]'
  }
}

function plainObject(value: object, above: readonly unknown[]): unknown {
  if (value instanceof Uint8Array) return Buffer.from(value).toString('hex')
  const inside = [...above, value]
  const { toJSON } = value as { toJSON?: unknown }
  if (typeof toJSON === 'function') return toPlainValue(toJSON.call(value), inside)
  if (isResponse(value)) return toPlainValue({ status: value.status, body: bodies.get(value) })
  if (value instanceof Error) return `${value.name}: ${value.message}`
  if (value instanceof Map) return toPlainValue([...value], inside)
  if (value instanceof Set) return toPlainValue([...value], inside)
  if (Array.isArray(value)) return value.map((item) => toPlainValue(item, inside) ?? null)
  const fields = Object.entries(value).map(([name, item]) => [name, toPlainValue(item, inside)] as const)
  return Object.fromEntries(fields.filter(([, item]) => item !== undefined))
}

const bodies = new WeakMap<Response, string>()

/** Runs a task. If it returns a `fetch` Response, reads the body so that `toPlainValue` can include it. */
export async function withBody(task: () => unknown): Promise<unknown> {
  const value = await task()
  if (isResponse(value) && !value.bodyUsed && !value.body?.locked)
    bodies.set(value, await value.clone().text())
  return value
}

/**
 * Recognizes a `Response` by its string tag. `instanceof` would fail for libraries that have their own
 * `Response` class.
 */
function isResponse(value: unknown): value is Response {
  try {
    return Object.prototype.toString.call(value) === '[object Response]'
  } catch {
    return false // a Proxy may throw
  }
}
