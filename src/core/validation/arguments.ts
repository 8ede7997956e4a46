/** Checks for the positional arguments of public functions. For options, see `option-schemas.ts`. */
import { types } from 'node:util'
import { HoldfastError } from '../errors/errors.ts'
import { withoutLogins } from '../text/secrets.ts'

/** The result of a check: `true`, or a message that describes the problem. */
export type Check = true | string

/** Throws CONFIG_INVALID with the messages of all failed checks. Call it before using the arguments. */
export function checkArguments(subject: string, ...checks: readonly Check[]): void {
  for (const check of checks)
    if (check !== true)
      throw new HoldfastError('CONFIG_INVALID', { subject, problems: checks.filter(isProblem) })
}

function isProblem(check: Check): check is string {
  return check !== true
}

export function isObject(name: string, value: unknown): Check {
  return (
    (typeof value === 'object' && value !== null && !Array.isArray(value)) ||
    `${name} must be an object, got ${show(value)}`
  )
}

export function isList(name: string, value: unknown): Check {
  return Array.isArray(value) || `${name} must be an array, got ${show(value)}`
}

export function isFunction(name: string, value: unknown): Check {
  if (typeof value !== 'function') return `${name} must be a function, got ${show(value)}`
  return (
    !types.isGeneratorFunction(value) ||
    `${name} must not be a generator function, because its code would not run`
  )
}

export function isText(name: string, value: unknown): Check {
  return typeof value === 'string' || `${name} must be a string, got ${show(value)}`
}

export function isUrl(name: string, value: unknown): Check {
  const fits = (typeof value === 'string' || value instanceof URL) && URL.canParse(String(value))
  return fits || `${name} must be an absolute URL, got ${show(value)}`
}

export function isBytes(name: string, value: unknown): Check {
  return value instanceof Uint8Array || `${name} must be a Uint8Array, got ${show(value)}`
}

/** Accepts a schema from any library that implements Standard Schema, such as zod, valibot or arktype. */
export function isSchema(name: string, value: unknown): Check {
  const { validate } =
    (value as Record<string, { validate?: unknown } | undefined> | null)?.['~standard'] ?? {}
  return typeof validate === 'function' || `${name} must implement Standard Schema, got ${show(value)}`
}

/** Recognizes an object by its methods. `instanceof` would fail if a package is installed twice. */
export function hasMethods(name: string, value: unknown, what: string, ...methods: readonly string[]): Check {
  const missing =
    value === undefined || value === null
      ? methods
      : methods.filter((method) => typeof (value as Record<string, unknown>)[method] !== 'function')
  if (missing.length === 0) return true
  const lacking = typeof value === 'object' && value !== null ? ` without ${missing.join('() and ')}()` : ''
  return `${name} must be ${what}, got ${show(value)}${lacking}`
}

const TOKEN_END = 2n ** 63n

/** Accepts a fencing token or an epoch: a non-negative bigint that fits in a signed 64-bit column. */
export function isToken(name: string, value: unknown): Check {
  return (
    (typeof value === 'bigint' && value >= 0n && value < TOKEN_END) ||
    `${name} must be a bigint from 0 to 2^63 - 1, got ${typeof value === 'bigint' ? value : typeof value}`
  )
}

export function isOneOf(name: string, value: unknown, words: readonly string[]): Check {
  return words.some((word) => word === value) || `${name} must be ${words.join(' or ')}, got ${show(value)}`
}

export function isCount(name: string, value: unknown, min: number, max: number): Check {
  return (
    (Number.isInteger(value) && (value as number) >= min && (value as number) <= max) ||
    `${name} must be a whole number from ${min} to ${max}, got ${show(value)}`
  )
}

/**
 * Accepts a name that can be stored, such as a topic, group or scope. Quotes are safe, because names are sent
 * as SQL parameters. PostgreSQL cannot store NUL, and UTF-8 cannot encode an unpaired surrogate.
 */
export function isName(name: string, value: unknown, maxLength = 200): Check {
  if (typeof value !== 'string' || value.length === 0)
    return `${name} must be a non-empty string, got ${show(value)}`
  if (value.length > maxLength)
    return `${name} must have at most ${maxLength} characters, got ${value.length}`
  if (value.includes('\0')) return `${name} must not contain a NUL character`
  if (!value.isWellFormed()) return `${name} must not contain an unpaired surrogate`
  return true
}

/** Describes a value for an error message. Truncates strings, hides object contents, and never throws. */
export function show(value: unknown): string {
  if (typeof value === 'string') return JSON.stringify(withoutLogins(value.slice(0, 1_000)).slice(0, 40))
  if (Array.isArray(value)) return 'an array'
  if (typeof value === 'function') return 'a function'
  if (typeof value === 'bigint') return `${value}n`
  return typeof value === 'object' && value !== null ? 'an object' : String(value)
}
