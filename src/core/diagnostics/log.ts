import { errorText } from '../errors/error-text.ts'
import { isHoldfastError, remedyOf } from '../errors/errors.ts'
import { isError, toInspectable } from '../errors/thrown.ts'
import { printable, printableLine } from '../text/printable.ts'
import { usersFrames } from './users-frames.ts'

/**
 * Two fields are special. `error` is the failure. `isRetried` says that Holdfast will retry the failed work by
 * itself, so the entry does not advise a retry. It is not logged.
 */
export type LogFields = Readonly<Record<string, unknown>>

/** The logging interface that Holdfast uses internally. `toLog` adapts an application's logger to it. */
export interface Log {
  debug(message: string, fields?: LogFields): void
  info(message: string, fields?: LogFields): void
  warn(message: string, fields?: LogFields): void
  error(message: string, fields?: LogFields): void
}

/**
 * An application's logger: `console`, pino, winston, bunyan, NestJS, or any object with these methods.
 * Holdfast calls pino and bunyan as `warn(fields, message)` and all others as `warn(message, fields)`. For
 * NestJS, the message also names the fields and the cause, because some of its loggers drop extra arguments.
 */
export interface Logger {
  readonly debug?: LogMethod
  readonly info?: LogMethod
  readonly log?: LogMethod
  readonly warn: LogMethod
  readonly error: LogMethod
}

// biome-ignore lint/suspicious/noExplicitAny: the signatures of the loggers differ
type LogMethod = (...args: any[]) => unknown

type LogLevel = keyof Log
const LOG_LEVELS: readonly LogLevel[] = ['debug', 'info', 'warn', 'error']
const nothing = (): void => {}

/** Discards everything. Pass it as `log` to switch off the warnings that are printed by default. */
export const silentLog: Log = { debug: nothing, info: nothing, warn: nothing, error: nothing }

/** The default log. Prints warnings and errors, so that failures are visible without configuration. */
export const consoleLog: Log = {
  debug: nothing,
  info: nothing,
  warn: (message, fields) => guarded(() => console.warn(toLine(message, fields))),
  error: (message, fields) => guarded(() => console.error(toLine(message, fields))),
}

const converted = new WeakMap<object, Log>()

/**
 * Adapts an application's logger. Without a logger, warnings and errors go to the console.
 *
 * The logger receives fields that are safe for `JSON.stringify`. The field `error` is renamed to `err` and
 * contains the message, stack, cause and remedy. Errors thrown by the logger itself are ignored.
 */
export function toLog(logger: Logger = consoleLog): Log {
  if (logger === consoleLog) return consoleLog
  const known = converted.get(logger)
  if (known !== undefined) return known
  const log = Object.fromEntries(LOG_LEVELS.map((level) => [level, writer(logger, level)])) as unknown as Log
  converted.set(logger, log)
  converted.set(log, log)
  return log
}

/**
 * Downgrades `info` messages to `debug`, to hide the start and stop messages of a nested background worker.
 * `log` must come from `toLog`.
 */
export function withInfoAsDebug(log: Log): Log {
  const quiet = { ...log, info: log.debug }
  converted.set(quiet, quiet)
  return quiet
}

/** Makes each call of `log` through `around`. `log` must come from `toLog`. */
export function aroundLog(log: Log, around: (write: () => void) => void): Log {
  const method =
    (level: LogLevel): Log[LogLevel] =>
    (message, fields) =>
      around(() => log[level](message, fields))
  const wrapped = {
    debug: method('debug'),
    info: method('info'),
    warn: method('warn'),
    error: method('error'),
  }
  converted.set(wrapped, wrapped)
  return wrapped
}

/** Downgrades the warnings about expected errors to `debug`. `log` must come from `toLog`. */
export function withExpectedAsDebug(log: Log, isExpected: (error: unknown) => boolean): Log {
  const warn: Log['warn'] = (message, fields) =>
    log[isExpected(fields?.error) ? 'debug' : 'warn'](message, fields)
  const quiet = { ...log, warn }
  converted.set(quiet, quiet)
  return quiet
}

function writer(logger: Logger, level: LogLevel): Log[LogLevel] {
  const methods = logger as unknown as Record<string, ((...args: unknown[]) => unknown) | undefined>
  return (message, fields = {}) =>
    guarded(() => {
      // The logger of NestJS has `log` instead of `info`.
      const method = methods[level] ?? (level === 'info' ? methods.log : undefined)
      return takesFieldsFirst(methods)
        ? method?.call(logger, toFields(fields), message)
        : method?.call(logger, isNest(methods) ? toSummary(message, fields) : message, toFields(fields))
    })
}

function guarded(write: () => unknown): void {
  try {
    const result = write()
    if (result !== undefined) Promise.resolve(result).catch(nothing)
  } catch {
    // A failing logger must not interrupt the caller.
  }
}

/** Detects pino by its method `bindings`, and bunyan by its method `addSerializers`. */
function takesFieldsFirst(methods: Readonly<Record<string, unknown>>): boolean {
  return typeof methods.bindings === 'function' || typeof methods.addSerializers === 'function'
}

/** Detects the logger of NestJS, which has `verbose` but no `info`. Winston has both. */
function isNest(methods: Readonly<Record<string, unknown>>): boolean {
  return typeof methods.verbose === 'function' && methods.info === undefined
}

function toFields({ error, isRetried, ...fields }: LogFields): Record<string, unknown> {
  const safe = toJsonValue(fields, 0) as Record<string, unknown>
  return error === undefined ? safe : { ...safe, err: thrownToJson(error, 0, isRetried === true) }
}

const DEPTH_MAX = 5

/** Converts values that `JSON.stringify` cannot handle: bigints, errors, and deep or circular objects. */
function toJsonValue(value: unknown, depth: number, isRetried = false): unknown {
  if (typeof value === 'bigint' || typeof value === 'symbol') return String(value)
  if (typeof value !== 'object' || value === null || value instanceof Date) return value
  if (depth > DEPTH_MAX) return '…'
  if (isError(value)) return errorFields(value, depth, isRetried)
  if (Array.isArray(value)) return value.map((item) => toJsonValue(item, depth + 1))
  return Object.fromEntries(
    Object.entries(value).map(([name, field]) => [name, toJsonValue(field, depth + 1)]),
  )
}

/**
 * Converts a thrown value for the log. Anything other than an error is reduced to sanitized text, because it
 * could be an object with secrets, such as the response of an HTTP client.
 */
function thrownToJson(thrown: unknown, depth: number, isRetried: boolean): unknown {
  return isError(toInspectable(thrown))
    ? toJsonValue(toInspectable(thrown), depth, isRetried)
    : errorText(thrown)
}

/** Copies the standard fields of an error and its causes. Omits other fields, which may contain row data. */
function errorFields(thrown: Error, depth: number, isRetried: boolean): object {
  const error = toInspectable(thrown) as Error & { readonly code?: unknown }
  const { name, message, cause, code } = error
  return {
    __proto__: null, // without a constructor, pino reads the error type from `name`
    name,
    message: errorText(error, message ? 'message' : 'causes'),
    ...((typeof code === 'string' || typeof code === 'number') && { code }),
    ...(isHoldfastError(thrown) && { outcome: thrown.outcome, remedy: remedyOf(thrown, isRetried) }),
    stack: errorText(error, 'stack'),
    ...(cause !== undefined && { cause: thrownToJson(cause, depth + 1, isRetried) }),
  }
}

/** Formats a console line with the error's stack trace, and escapes control characters. */
function toLine(message: string, { error, isRetried, ...fields }: LogFields = {}): string {
  const text = `holdfast: ${withDetails(message, fields)}`
  if (error === undefined) return text
  return `${text}: ${printable(textOf(error, isRetried === true)).replaceAll('\n', '\n  ')}`
}

/** Formats one line with the fields and the cause, but without a stack trace. */
function toSummary(message: string, { error, isRetried: _, ...fields }: LogFields): string {
  const text = withDetails(message, fields)
  return error === undefined ? text : `${text}: ${printableLine(errorText(error, 'causes'))}`
}

function withDetails(message: string, fields: LogFields): string {
  const details = Object.entries(fields)
    .filter(([, value]) => value !== undefined)
    .map(
      ([name, value]) =>
        `${name}=${printableLine(typeof value === 'string' ? value : String(JSON.stringify(toJsonValue(value, 0))))}`,
    )
  return `${message}${details.length === 0 ? '' : ` (${details.join(', ')})`}`
}

function textOf(thrown: unknown, isRetried: boolean): string {
  const error = toInspectable(thrown)
  const reason = errorText(error, 'causes')
  if (isHoldfastError(error)) {
    const remedy = remedyOf(error, isRetried)
    // No line of the application is to blame for an outage.
    const frames = error.code.endsWith('_UNAVAILABLE') ? [] : applicationFrames(error, 0)
    return [remedy === undefined ? reason : `${reason}. ${remedy}`, ...frames].join('\n')
  }
  if (!isError(error) || !error.stack) return reason
  const stack = errorText(error, 'stack')
  return stack.includes(reason) ? stack : `${reason}\n${stack}`
}

/** Returns the application's stack frames, from the innermost cause that has any. */
function applicationFrames(error: unknown, depth: number): string[] {
  if (!isError(error) || depth > DEPTH_MAX) return []
  const ofCause = applicationFrames(error.cause, depth + 1)
  if (ofCause.length > 0) return ofCause
  return usersFrames({ stack: errorText(error, 'stack') }).map(({ text }) => `    ${text}`)
}
