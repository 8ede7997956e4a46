/**
 * Recognizes the objects that must never be stored or logged. For example, the response object of an HTTP
 * client references its request, including the Authorization header. Through Node's shared HTTP agent, it
 * also references the requests of other callers.
 */
import { Stream } from 'node:stream'
import { isError } from './thrown.ts'

/** The web classes that keep their stream in a private field, and so must be recognized by name. */
const WEB_STREAMS = /^(?:Request|Response|(?:Readable|Writable|Transform)Stream)$/

/**
 * Returns true if `value` is a socket, a stream, an agent or another event emitter. It looks for methods and not for classes,
 * because libraries bring their own emitters.
 */
export function isLive(value: object): boolean {
  const { on, emit, dispatchEvent, [Symbol.toStringTag]: tag } = value as Record<PropertyKey, unknown>
  if (typeof on === 'function' && typeof emit === 'function') return true
  return typeof dispatchEvent === 'function' || (typeof tag === 'string' && WEB_STREAMS.test(tag))
}

/** The response of superagent is a stream whose `toJSON` returns the headers of its request. */
export function isHttpResponse(value: object): boolean {
  return value instanceof Stream && 'req' in value
}

/** Says why a value is rejected, without quoting it. */
export function describeLive(value: object): string {
  return `an instance of ${value.constructor?.name} is a stream, a connection or an event emitter, and cannot be stored`
}

/** The fields in which ORMs keep the values of a failed statement. */
const STATEMENT_VALUES: ReadonlySet<string> = new Set(['params', 'parameters', 'bindings'])

/**
 * Returns the fields of an error, or of another thrown object, that may be stored and logged. It leaves out
 * the values of a statement, and every field that contains an event emitter or HTTP headers at any depth.
 * Headers need their own check, because the errors of axios and got hold a copy of their request's options,
 * which has headers but no socket.
 */
export function harmlessFields(thrown: object): Record<string, unknown> {
  const source = afterToJson(thrown)
  if (typeof source !== 'object' || source === null || (!isError(source) && isLive(source))) return {}
  const isStatement = 'query' in source || 'sql' in source
  const isHarmless = (name: string): boolean =>
    !(isStatement && STATEMENT_VALUES.has(name)) && !leadsToRequest(source, name, new Set())
  return Object.fromEntries(
    Object.keys(source)
      .filter(isHarmless)
      .map((name) => [name, Reflect.get(source, name)]),
  )
}

/**
 * True if the field contains an event emitter or HTTP headers at any depth, or cannot be read. False for a
 * nested error, because its own fields are filtered separately.
 */
function leadsToRequest(owner: object, name: string, seen: Set<unknown>): boolean {
  if (name === 'headers') return true
  try {
    const given: unknown = Reflect.get(owner, name)
    if (typeof given !== 'object' || given === null || seen.has(given)) return false
    if (isError(given) || ArrayBuffer.isView(given)) return false
    seen.add(given)
    const value = given instanceof Map || given instanceof Set ? [...given] : afterToJson(given)
    if (typeof value !== 'object' || value === null) return false
    return isLive(value) || Object.keys(value).some((inner) => leadsToRequest(value, inner, seen))
  } catch {
    return true
  }
}

function afterToJson(value: object): unknown {
  const { toJSON } = value as { toJSON?: unknown }
  return typeof toJSON === 'function' ? toJSON.call(value) : value
}
