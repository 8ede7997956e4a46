import { isHoldfastError, remedyOf } from './errors.ts'
import { printable, printableLine } from './printable.ts'
import { isError, reasonOf, toInspectable } from './thrown.ts'

export type LogFields = Readonly<Record<string, unknown>>

/** The log of Holdfast's own code. `toLog` makes one from the logger of the application. */
export interface Log {
  debug(message: string, fields?: LogFields): void
  info(message: string, fields?: LogFields): void
  warn(message: string, fields?: LogFields): void
  error(message: string, fields?: LogFields): void
}

/**
 * The logger of an application: `console`, pino, winston, bunyan, the logger of NestJS, or any object with these methods.
 * Holdfast calls pino and bunyan as `warn(fields, message)` and all others as `warn(message, fields)`.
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

type Level = keyof Log
const LEVELS: readonly Level[] = ['debug', 'info', 'warn', 'error']
const nothing = (): void => {}

/** Discards everything. Pass it as `log` to switch off the warnings that are printed by default. */
export const silentLog: Log = { debug: nothing, info: nothing, warn: nothing, error: nothing }

/** The only use of `console` outside the command line: warnings and errors must not disappear by default. */
export const consoleLog: Log = {
  debug: nothing,
  info: nothing,
  warn: (message, fields) => guarded(() => console.warn(toLine(message, fields))),
  error: (message, fields) => guarded(() => console.error(toLine(message, fields))),
}

const converted = new WeakMap<object, Log>()

/**
 * Returns the log that writes to `logger`, by default warnings and errors to the console.
 *
 * Fields are safe for `JSON.stringify`. The field `error` arrives as `err`, with message, stack, cause and remedy. A
 * logger that throws or rejects has no effect on the caller.
 */
export function toLog(logger: Logger = consoleLog): Log {
  if (logger === consoleLog) return consoleLog
  const known = converted.get(logger)
  if (known !== undefined) return known
  const log = Object.fromEntries(LEVELS.map((level) => [level, writer(logger, level)])) as unknown as Log
  converted.set(logger, log)
  converted.set(log, log)
  return log
}

/** Returns the log for a part within another part, whose start and stop are not worth a line. `log` is a result of `toLog`. */
export function withInfoAsDebug(log: Log): Log {
  const quiet = { ...log, info: log.debug }
  converted.set(quiet, quiet)
  return quiet
}

function writer(logger: Logger, level: Level): Log[Level] {
  const methods = logger as unknown as Record<string, ((...args: unknown[]) => unknown) | undefined>
  return (message, fields = {}) =>
    guarded(() => {
      // The logger of NestJS has `log` instead of `info`.
      const method = methods[level] ?? (level === 'info' ? methods.log : undefined)
      return takesFieldsFirst(methods)
        ? method?.call(logger, toFields(fields), message)
        : method?.call(logger, message, toFields(fields))
    })
}

function guarded(write: () => unknown): void {
  try {
    const result = write()
    if (result !== undefined) Promise.resolve(result).catch(nothing)
  } catch {
    // The work goes on without the line.
  }
}

/** pino has `bindings`, bunyan has `addSerializers`. */
function takesFieldsFirst(methods: Readonly<Record<string, unknown>>): boolean {
  return typeof methods.bindings === 'function' || typeof methods.addSerializers === 'function'
}

function toFields({ error, ...fields }: LogFields): Record<string, unknown> {
  const safe = toJsonValue(fields, 0) as Record<string, unknown>
  return error === undefined ? safe : { ...safe, err: toJsonValue(error, 0) }
}

const DEPTH_MAX = 5

/** Converts what `JSON.stringify` rejects or loses: big integers, errors and deep or circular objects. */
function toJsonValue(value: unknown, depth: number): unknown {
  if (typeof value === 'bigint' || typeof value === 'symbol') return String(value)
  if (typeof value !== 'object' || value === null || value instanceof Date) return value
  if (depth > DEPTH_MAX) return '…'
  if (isError(value)) return describeThrown(value, depth)
  if (Array.isArray(value)) return value.map((item) => toJsonValue(item, depth + 1))
  return Object.fromEntries(
    Object.entries(value).map(([name, field]) => [name, toJsonValue(field, depth + 1)]),
  )
}

/** The text of an error and its causes. Not its other fields, because they may hold rows. */
function describeThrown(thrown: Error, depth: number): object {
  const { name, message, stack, cause, code } = toInspectable(thrown) as Error & { readonly code?: unknown }
  return {
    __proto__: null, // pino then takes the type from `name`
    name,
    message: message || reasonOf(thrown),
    ...((typeof code === 'string' || typeof code === 'number') && { code }),
    ...(isHoldfastError(thrown) && { outcome: thrown.outcome, remedy: remedyOf(thrown) }),
    stack,
    ...(cause !== undefined && { cause: toJsonValue(cause, depth + 1) }),
  }
}

/** One line for the console, and the stack of errors that are not from Holdfast. Names and messages are escaped. */
function toLine(message: string, { error, ...fields }: LogFields = {}): string {
  const details = Object.entries(fields)
    .filter(([, value]) => value !== undefined)
    .map(
      ([name, value]) =>
        `${name}=${printableLine(typeof value === 'string' ? value : String(JSON.stringify(toJsonValue(value, 0))))}`,
    )
  const text = `holdfast: ${message}${details.length === 0 ? '' : ` (${details.join(', ')})`}`
  return error === undefined ? text : `${text}: ${printable(textOf(error)).replaceAll('\n', '\n  ')}`
}

function textOf(thrown: unknown): string {
  const error = toInspectable(thrown)
  const reason = reasonOf(error)
  if (isHoldfastError(error)) {
    const remedy = remedyOf(error)
    return remedy === undefined ? reason : `${reason}. ${remedy}`
  }
  if (!isError(error) || typeof error.stack !== 'string') return reason
  return error.stack.includes(reason) ? error.stack : `${reason}\n${error.stack}`
}
