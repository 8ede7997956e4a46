/**
 * Converts errors to text without secrets. Logs, spans, health reports, stored errors, responses and the
 * command line must all use this module, so that secrets are removed in one place. The error object is never
 * changed, so the application's `catch` still sees every detail.
 *
 * A message can quote long, untrusted input, so each pattern must take linear time.
 */
import { withoutSecrets } from '../text/secrets.ts'
import { harmlessFields } from './not-data.ts'
import { CAUSE_KEYS, DEPTH_MAX, isError, toInspectable } from './thrown.ts'

/**
 * Describes any thrown value, without the values of statements and the secrets in URLs. Never throws.
 *
 * - `message` is the error's own message.
 * - `causes` adds the messages of its causes, because "fetch failed" alone names no problem.
 * - `stack` is the message with its name and its stack trace.
 */
export function errorText(thrown: unknown, form: 'message' | 'causes' | 'stack' = 'message'): string {
  const error = toInspectable(thrown)
  if (form === 'causes') return withCauses(error, 0)
  return form === 'stack' && isError(error) ? stackOf(error) : messageOf(error, 0)
}

function messageOf(thrown: unknown, depth: number): string {
  if (typeof thrown !== 'object' || thrown === null) return cleaned(String(thrown))
  const { message, errors } = thrown as Partial<AggregateError>
  if (typeof message !== 'string') return cleaned(isError(thrown) ? String(message) : jsonOf(thrown))
  if (isDriverError(thrown) && ANY_STATEMENT.test(message)) return cleaned(message, () => 0)
  if (depth >= DEPTH_MAX) return cleaned(message)
  // If all addresses of a host refuse the connection, Node throws an AggregateError with an empty message.
  if (message === '' && Array.isArray(errors))
    return errors.map((each) => messageOf(toInspectable(each), depth + 1)).join('; ')
  // A wrapper may quote its cause anywhere in its own message.
  const cause = CAUSE_KEYS.map((name) => Reflect.get(thrown, name)).find(isError)
  const quoted = typeof cause?.message === 'string' && cause.message !== '' && message !== cause.message
  return cleaned(quoted ? message.replace(cause.message, () => messageOf(cause, depth + 1)) : message)
}

function withCauses(thrown: unknown, depth: number): string {
  const { message, cause, errors } = Object(thrown) as Partial<AggregateError>
  const own = messageOf(thrown, 0)
  if (typeof message !== 'string' || depth >= DEPTH_MAX) return own
  if (message === '' && Array.isArray(errors))
    return errors.map((each) => withCauses(toInspectable(each), depth + 1)).join(', ')
  const more = withCauses(toInspectable(cause ?? ''), depth + 1)
  if (own.includes(more)) return own
  return own === '' ? more : `${own}: ${more}`
}

/**
 * Returns the stack trace with a sanitized message. If a library has changed the message after the trace was
 * captured, the trace still starts with the old message, so only its frames are kept.
 */
function stackOf(error: Error): string {
  const { name, message, stack } = error
  const text = messageOf(error, 0)
  const at = message === '' || typeof stack !== 'string' ? -1 : stack.indexOf(message)
  const title = at < 0 ? `${name}${text === '' ? '' : ': '}` : cleaned(String(stack).slice(0, at))
  if (typeof stack !== 'string') return title + text
  const frames = stack.slice(at < 0 ? 0 : at + message.length).match(/^ +at .*$/gm) ?? []
  return [title + text, ...frames].join('\n')
}

/** Describes an object that was thrown in place of an error, such as a response. */
function jsonOf(thrown: object): string {
  // A replacer for `JSON.stringify`. It detects errors through `this[key]`, because `value` has already been
  // converted by `toJSON`.
  function harmless(this: Record<string, unknown>, key: string, value: unknown): unknown {
    if (isError(this[key])) return messageOf(this[key], DEPTH_MAX)
    return typeof value === 'bigint' ? String(value) : value
  }
  try {
    const fields = harmlessFields(thrown)
    if (Object.keys(fields).length === 0) return String(thrown)
    return JSON.stringify(Array.isArray(thrown) ? Object.values(fields) : fields, harmless)
  } catch {
    return 'a value that cannot be shown'
  }
}

/**
 * Patterns for the places where libraries and PostgreSQL quote a statement's values in an error message, each
 * with its replacement.
 */
const QUOTED_VALUES: readonly (readonly [RegExp, string])[] = [
  // MikroORM appends PostgreSQL's DETAIL field, which contains the row or its key.
  [/(?:\n - detail: | - detail: (?=Key \(|Failing row ))[\s\S]*/, ''],
  // PostgreSQL quotes a value that does not fit its column.
  [/(invalid input (?:syntax|value) for .{1,200}?: |malformed \w+ literal: )"[\s\S]*"/, '$1"***"'],
  [/((?:field value|date|time|timestamp|interval|displacement) out of range: )"[\s\S]*"/, '$1"***"'],
  [/(value )"[^"]*"( is out of range for type)/, '$1"***"$2'],
]

/** Matches the start of any SQL statement. Use it only on the errors of a driver. */
const ANY_STATEMENT = /^\s*(?:insert|update|delete|select|with|merge|replace|call)\b/i
/**
 * Matches the first words of an SQL statement, at the start of a message or after a prefix that ends in a
 * colon. An English sentence can match too, so `SYNTAX` must also be checked.
 */
const FIRST_WORDS =
  /(?<=^|: )(?:insert into |delete from |select |update \S{1,200}(?: as \S{1,200})? set |with .{1,200}? as [\w ]{0,20}\()/i
/**
 * Matches the SQL syntax that follows `FIRST_WORDS` in a statement with values, but not in an English
 * sentence.
 */
const SYNTAX =
  /\bvalues ?\(|\) select |["`*)] from ["`(]|\b(?:set|where|join|having) .{1,200}?(?:[=<>]|\b(?:in \(|i?like '|between ))/is

function cleaned(message: string, startOfStatement = findStatement): string {
  const rest = QUOTED_VALUES.reduce(
    (text, [pattern, kept]) => text.replace(pattern, kept),
    withoutParameters(withoutArguments(message)),
  )
  const text = withoutStatement(rest, startOfStatement)
  return withoutSecrets(text === message ? text : text.trimStart())
}

/** Prisma prints the arguments of the call, and the problem in the last line. */
function withoutArguments(message: string): string {
  const call = /Invalid `[^`]+` invocation/.exec(message)
  if (call === null) return message
  const start = call.index + call[0].length
  const end = message.trimEnd().lastIndexOf('\n')
  return end < start ? message : `${message.slice(0, start)}: ${message.slice(end + 1).trimEnd()}`
}

/** Drizzle prints the parameters after the statement. */
function withoutParameters(message: string): string {
  const query = message.indexOf('Failed query: ')
  const start = query < 0 ? -1 : message.indexOf('\nparams: ', query)
  return start < 0 ? message : message.slice(0, start)
}

/** Knex and MikroORM put the statement, with its values filled in, before the database's message. */
function withoutStatement(message: string, startOfStatement: (text: string) => number): string {
  const end = message.lastIndexOf(' - ')
  const start = end < 0 ? -1 : startOfStatement(message.slice(0, end))
  return start < 0 ? message : message.slice(0, start) + message.slice(end + ' - '.length)
}

function findStatement(text: string): number {
  const start = text.search(FIRST_WORDS)
  return start >= 0 && SYNTAX.test(text.slice(start)) ? start : -1
}

function isDriverError({
  severity,
  code,
}: {
  readonly severity?: unknown
  readonly code?: unknown
}): boolean {
  return typeof severity === 'string' || (typeof code === 'string' && code.startsWith('SQLITE_'))
}
