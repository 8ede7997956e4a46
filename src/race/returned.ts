/**
 * A returned value in a form that can be compared and printed, whatever it is: as JSON would carry it, and beyond that
 * bigints and bytes as text, numbers that are none by name, maps and sets by what they hold, errors by name and message, and a value
 * that contains itself cut there. What throws when it is looked at (a getter, a `toJSON`, a Proxy) is a word.
 */
export function plain(value: unknown, above: readonly unknown[] = []): unknown {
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
  if (typeof toJSON === 'function') return plain(toJSON.call(value), inside)
  if (isResponse(value)) return plain({ status: value.status, body: bodies.get(value) })
  if (value instanceof Error) return `${value.name}: ${value.message}`
  if (value instanceof Map) return plain([...value], inside)
  if (value instanceof Set) return plain([...value], inside)
  if (Array.isArray(value)) return value.map((item) => plain(item, inside) ?? null)
  const fields = Object.entries(value).map(([name, item]) => [name, plain(item, inside)] as const)
  return Object.fromEntries(fields.filter(([, item]) => item !== undefined))
}

const bodies = new WeakMap<Response, string>()

/** Runs a task. If it returns a Response of `fetch`, reads the body too, so that `plain` can show it. */
export async function withBody(task: () => unknown): Promise<unknown> {
  const value = await task()
  if (isResponse(value) && !value.bodyUsed && !value.body?.locked)
    bodies.set(value, await value.clone().text())
  return value
}

/** Recognizes the class by its tag, because libraries bring their own copies of it. */
export function isResponse(value: unknown): value is Response {
  try {
    return Object.prototype.toString.call(value) === '[object Response]'
  } catch {
    return false // a Proxy may throw
  }
}
