import { usageError } from './cli-error.ts'

const UNITS: Readonly<Record<string, number>> = {
  ms: 1,
  s: 1_000,
  m: 60_000,
  h: 3_600_000,
  d: 86_400_000,
}

/** Converts a duration such as `90s` or `7d` to milliseconds. Throws a usage error if it is invalid. */
export function parseAge(option: string, text: string): number {
  const [, digits, unit] = /^(\d{1,9})(ms|s|m|h|d)$/.exec(text) ?? []
  const factor = UNITS[unit ?? '']
  if (digits === undefined || factor === undefined) {
    throw usageError(
      `--${option} must be a number and a unit (ms, s, m, h or d) like 90s or 7d, with at most nine digits, got "${text}"`,
    )
  }
  return Number(digits) * factor
}
