/**
 * A valibot schema defines the names, types, defaults and ranges of a call's options. See docs/contributing/style.md.
 *
 * ```ts
 * const AcquireOptions = v.object({
 *   ttlMs: v.optional(durationMs({ min: 50 }), 10_000),
 *   signal: v.optional(abortSignal),
 * })
 * const { ttlMs, signal } = resolveOptions('locks.acquire', AcquireOptions, given)
 * ```
 */
import { types } from 'node:util'
import * as v from 'valibot'
import { consoleLog, type Logger, toLog } from '../diagnostics/log.ts'
import { HoldfastError } from '../errors/errors.ts'
import { type Clock, systemClock } from '../time/clock.ts'
import { show } from './arguments.ts'

// biome-ignore lint/suspicious/noExplicitAny: the entries have different types
type AnySchema = v.GenericSchema<any, any>
type Entries = Readonly<Record<string, AnySchema>>
type OptionsSchema = AnySchema & { readonly entries: Entries }

/**
 * Keeps a schema in sync with a handwritten options interface. With `satisfies EntriesOf<Options>`, the
 * compiler reports any option that is missing from either the schema or the interface.
 */
export type EntriesOf<Options> = { readonly [Name in keyof Required<Options>]: AnySchema }

/**
 * Validates the options and fills in their defaults.
 * @throws CONFIG_INVALID with a list of all problems, including unknown option names
 */
export function resolveOptions<Schema extends OptionsSchema>(
  subject: string,
  schema: Schema,
  given: unknown = {},
): v.InferOutput<Schema> {
  if (!isRecord(given)) fail(subject, [`options must be an object, got ${show(given)}`])
  const result = v.safeParse(schema, given)
  const problems = unknownNames(schema.entries, given, '')
  if (result.success && problems.length === 0) return result.output
  return fail(subject, [...problems, ...(result.issues ?? []).map((issue) => problemOf(issue, schema))])
}

/** Returns the default of each option, for a component that Holdfast sets up itself. */
export function defaultsOf<Schema extends OptionsSchema>(schema: Schema): v.InferOutput<Schema> {
  return v.parse(schema, {})
}

/** Adds options to a schema, and keeps its checks that compare several options. */
export function withEntries<Schema extends OptionsSchema, More extends v.ObjectEntries>(
  schema: Schema,
  more: More,
): { readonly entries: Entries } & v.GenericSchema<
  unknown,
  v.InferOutput<Schema> & v.InferOutput<v.ObjectSchema<More, undefined>>
> {
  const [, ...checks] = (schema as { readonly pipe?: readonly unknown[] }).pipe ?? []
  return v.pipe(v.object({ ...schema.entries, ...more }), ...(checks as [])) as never
}

function fail(subject: string, problems: readonly string[]): never {
  throw new HoldfastError('CONFIG_INVALID', { subject, problems })
}

function problemOf(issue: v.BaseIssue<unknown>, schema: AnySchema): string {
  const path = v.getDotPath(issue)
  if (path === null) return issue.message
  if (issue.type === 'object' && issue.message.startsWith('Invalid type'))
    return `${path} must be an object, got ${show(issue.input)}`
  // valibot's message for a missing entry is generic. The entry's own schema has a more helpful message.
  const isMissing = issue.type === 'object' && issue.input === undefined
  const entry = isMissing ? path.split('.').reduce(entryOf, schema as AnySchema | undefined) : undefined
  const message = entry && v.safeParse(entry, undefined).issues?.[0].message
  return `${path} ${message ?? issue.message}`
}

function entryOf(schema: AnySchema | undefined, name: string): AnySchema | undefined {
  return schema && entriesOf(schema)?.[name]
}

function unknownNames(entries: Entries, given: object, prefix: string): string[] {
  return Object.entries(given).flatMap(([name, value]) => {
    const schema = Object.hasOwn(entries, name) ? entries[name] : undefined
    if (schema === undefined) return [unknownOption(entries, `${prefix}${name}`, value)]
    const nested = entriesOf(schema)
    // valibot accepts an array as an object.
    if (nested !== undefined && Array.isArray(value))
      return [`${prefix}${name} must be an object, got an array`]
    return nested !== undefined && isRecord(value) ? unknownNames(nested, value, `${prefix}${name}.`) : []
  })
}

/** Maps option names that belong to other calls to the options that the caller probably meant. */
const MEANT = new Map([
  ['concurrency', ['concurrencyPerWorker', 'concurrencyPerBatch']],
  ['timeoutMs', ['totalTimeoutMs', 'handlerTimeoutMs']],
  ['debounce.timeoutMs', ['maxDelayMs']],
  ['onFailure', ['whileRetrying']],
  ['relay.onFailure', ['whileRetrying']],
])

function unknownOption(entries: Entries, path: string, value: unknown): string {
  // Suggest nothing if the value is a function. Someone who passes a function as `onFailure` wants a
  // callback, so suggesting `whileRetrying` would mislead them.
  const candidates = typeof value === 'function' ? undefined : MEANT.get(path)
  const meant = candidates?.find((name) => Object.hasOwn(entries, name))
  const help = meant === undefined ? `known: ${publicNames(entries).join(', ')}` : `use "${meant}"`
  return `unknown option "${path}" (${help})`
}

const privateOptions = new WeakSet<AnySchema>()

/** Marks an option that only Holdfast and its tests set. Errors do not list it. Also strip it from the declared type. */
export function privateOption<Schema extends AnySchema>(schema: Schema): Schema {
  privateOptions.add(schema)
  return schema
}

function publicNames(entries: Entries): string[] {
  return Object.entries(entries).flatMap(([name, schema]) => (privateOptions.has(schema) ? [] : name))
}

/** Returns the entries of an object schema, even if it is wrapped in `v.optional`. */
function entriesOf(schema: AnySchema): Entries | undefined {
  const { entries, wrapped } = schema as { readonly entries?: Entries; readonly wrapped?: AnySchema }
  return entries ?? (wrapped && entriesOf(wrapped))
}

function isRecord(value: unknown): value is object {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

/** Creates a schema from a predicate. Its error reads "<option> must be <expected>, got <value>". */
export function valueThat<T>(
  expected: string,
  isValid: (value: unknown) => boolean,
): v.CustomSchema<T, never> {
  return v.custom<T>(isValid, ({ input }) => `must be ${expected}, got ${show(input)}`) as never
}

/** The longest delay that `setTimeout` supports. */
export const TIMER_MAX_MS = 2_147_483_647

/** The upper limit of delays and retention times that are stored in the database. */
export const TEN_YEARS_MS = 315_576_000_000

/** A duration in milliseconds. By default, it must be positive and short enough for `setTimeout`. */
export function durationMs({
  min,
  max = TIMER_MAX_MS,
}: {
  readonly min?: number
  readonly max?: number
} = {}) {
  const range = min === undefined ? `above 0 and at most ${max}` : `from ${min} to ${max}`
  return valueThat<number>(
    `a number of milliseconds ${range}`,
    (value) => typeof value === 'number' && (min === undefined ? value > 0 : value >= min) && value <= max,
  )
}

/**
 * A delay from this value on is probably a timestamp passed by mistake. As a duration it is 31 years, and as
 * a timestamp the year 2001.
 */
const TIMESTAMP_MIN_MS = 1e12

/**
 * How long to wait: milliseconds, or the date at which the wait ends. It is often computed from data, so a negative
 * number or a date in the past is valid, and means now.
 */
export function delay(maxMs: number) {
  const isValid = (value: unknown): boolean => {
    const ms = types.isDate(value) ? value.getTime() - systemClock.now() : value
    return Number.isFinite(ms) && (ms as number) <= maxMs
  }
  return v.pipe(
    valueThat<number | Date>(
      'a duration, not a timestamp (for an instant, pass a Date)',
      (value) => !(Number.isFinite(value) && (value as number) >= TIMESTAMP_MIN_MS),
    ),
    valueThat<number | Date>(`a Date or a number of milliseconds, at most ${maxMs} ms from now`, isValid),
    v.transform((value) => (typeof value === 'number' ? Math.max(0, value) : value)),
  )
}

/** An age in milliseconds. It has no upper limit, because it is never passed to a timer. */
export const ageMs = valueThat<number>(
  'a number of milliseconds, 0 or more',
  (value) => Number.isFinite(value) && (value as number) >= 0,
)

export function count(min: number, max: number) {
  return valueThat<number>(
    `a whole number from ${min} to ${max}`,
    (value) => Number.isInteger(value) && (value as number) >= min && (value as number) <= max,
  )
}

/** A name, such as a topic. NUL and unpaired surrogates are rejected, because they cannot be stored. */
export function storedName(maxLength = 200) {
  return valueThat<string>(
    `a string of 1 to ${maxLength} characters without NUL and unpaired surrogates`,
    (value) =>
      typeof value === 'string' &&
      value.length > 0 &&
      value.length <= maxLength &&
      !value.includes('\0') &&
      value.isWellFormed(),
  )
}

/** PostgreSQL cuts a longer name off, so two long names could mean the same schema. */
export const schemaName = v.pipe(
  storedName(63),
  v.check((name) => Buffer.byteLength(name) <= 63, 'must have at most 63 bytes in UTF-8'),
)

/** A fencing token or an epoch. It must fit in a signed 64-bit column. */
export const storedToken = valueThat<bigint>(
  'a bigint from 0 to 2^63 - 1',
  (value) => typeof value === 'bigint' && BigInt.asUintN(63, value) === value,
)

export const text = valueThat<string>('a string', (value) => typeof value === 'string')
export const flag = valueThat<boolean>('true or false', (value) => typeof value === 'boolean')

export function oneOf<const Word extends string>(...words: readonly Word[]) {
  return valueThat<Word>(words.map((word) => `"${word}"`).join(' or '), (value) =>
    words.includes(value as Word),
  )
}

/** Accepts any function. The signature `T` cannot be checked at run time. */
export function functionOf<T>() {
  return valueThat<T>('a function', (value) => typeof value === 'function')
}

/** Recognizes an object by its methods. `instanceof` would fail if a package is installed twice. */
export function objectWith<T>(what: string, ...methods: readonly string[]) {
  return valueThat<T>(
    `${what} with ${methods.map((name) => `${name}()`).join(', ')}`,
    (value) =>
      value !== undefined &&
      value !== null &&
      methods.every((name) => typeof (value as Record<string, unknown>)[name] === 'function'),
  )
}

export const abortSignal = objectWith<AbortSignal>('an AbortSignal', 'addEventListener')
export const clock = objectWith<Clock>('a clock', 'now', 'monotonic', 'sleep', 'random')

const logger = v.pipe(
  objectWith<Logger>('a logger', 'warn', 'error'),
  v.transform((given) => toLog(given)),
)

/** A logger that replaces the logger of `hf`. */
export const ownLog = v.optional(logger)

/** The application's logger. Without one, warnings and errors go to the console. */
export const log = v.optional(logger, consoleLog)

/** Checks that the option `name` does not exceed the option `maxName`. Ignores non-numeric values. */
export function isAtMost<Options extends Readonly<Record<string, unknown>>>(
  name: keyof Options & string,
  maxName: keyof Options & string,
) {
  return v.rawCheck<Options>(({ dataset, addIssue }) => {
    const values = (dataset.value ?? {}) as Readonly<Record<string, unknown>>
    const value = values[name]
    const max = values[maxName]
    if (typeof value !== 'number' || typeof max !== 'number' || value <= max) return
    addIssue({ message: `${name} (${value}) must be at most ${maxName} (${max})` })
  })
}

/** A thousand years. The sum with any stored time still fits a 64-bit integer. */
export const FOREVER_MS = 100 * TEN_YEARS_MS

/** A lifetime that is stored with a row, in whole milliseconds. */
export const lifetimeMs = v.pipe(
  ageMs,
  v.transform((ms) => Math.min(Math.ceil(ms), FOREVER_MS)),
)

/** Like `lifetimeMs`, but `false` means forever. */
export function lifetimeOrForever({ mayBeZero }: { readonly mayBeZero: boolean }) {
  return v.pipe(
    valueThat<number | false>(
      `false, or a number of milliseconds${mayBeZero ? ', 0 or more' : ' above 0'}`,
      (ms) => ms === false || (Number.isFinite(ms) && (Number(ms) > 0 || (mayBeZero && ms === 0))),
    ),
    v.transform((ms) => (ms === false ? FOREVER_MS : ms)),
    lifetimeMs,
  )
}
