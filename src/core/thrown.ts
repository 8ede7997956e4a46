/** What users throw: anything, also what throws when it is looked at. */
import { types } from 'node:util'

/** How deep libraries put an error into their own. */
const DEPTH_MAX = 5
/** Under these names they do. */
const WITHIN = ['cause', 'driverError', 'original'] as const
/** By these an error is matched. */
const MATCHED = ['code', 'errcode', 'rawCode', 'outcome', 'deadlock', 'step', 'problems'] as const

/** What was thrown, or an error in its place where it throws when it is looked at: a Proxy, a getter, a `toString`. */
export function toInspectable(thrown: unknown): unknown {
  try {
    lookAt(thrown, 0)
    return thrown
  } catch {
    return new Error('what was thrown cannot be looked at: its getters, its toString or a Proxy throw')
  }
}

/** Its message, or it as a text. */
export function messageOf(thrown: unknown): string {
  const tamed = toInspectable(thrown)
  return tamed instanceof Error ? String(tamed.message) : String(tamed)
}

/** Also true for errors of another realm. Under Jest, the errors of Node's own modules are such errors. */
export function isError(value: unknown): value is Error {
  return value instanceof Error || types.isNativeError(value)
}

/** Returns the messages of an error and its causes as one text. */
export function reasonOf(thrown: unknown, depth = 0): string {
  const tamed = toInspectable(thrown)
  const { message, cause, errors } = Object(tamed) as Partial<AggregateError>
  if (typeof message !== 'string') return String(tamed)
  if (depth >= DEPTH_MAX) return message
  // If no address of a host such as "localhost" accepts a connection, Node throws an AggregateError without a message.
  const causes = message === '' && Array.isArray(errors) ? errors : [cause ?? '']
  const more = causes.map((each) => reasonOf(each, depth + 1)).join(', ')
  if (message.includes(more)) return message
  return message === '' ? more : `${message}: ${more}`
}

function lookAt(thrown: unknown, depth: number): void {
  if ((typeof thrown !== 'object' && typeof thrown !== 'function') || thrown === null || depth > DEPTH_MAX)
    return
  const values = thrown as Record<string, unknown>
  for (const name of [...MATCHED, 'message', 'errors']) void values[name]
  if (thrown instanceof Error) void `${thrown.name}: ${thrown.message}${thrown.stack}`
  else String(thrown)
  for (const name of WITHIN) lookAt(values[name], depth + 1)
}
