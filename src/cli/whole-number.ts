import { usageError } from './cli-error.ts'
import { type Invocation, textValue } from './command.ts'

const LIMIT_MAX = 100_000

/** Reads an integer option. Returns undefined if it is absent, and throws a usage error if it is invalid. */
export function wholeNumber(
  invocation: Invocation,
  name: string,
  { min, max }: { readonly min: number; readonly max: number },
): number | undefined {
  const text = textValue(invocation, name)
  if (text === undefined) return undefined
  const value = Number(text)
  if (/^\d+$/.test(text) && value >= min && value <= max) return value
  throw usageError(`--${name} must be a whole number from ${min} to ${max}, got "${text}"`)
}

export function readLimit(invocation: Invocation, byDefault: number): number {
  return wholeNumber(invocation, 'limit', { min: 1, max: LIMIT_MAX }) ?? byDefault
}
