import { canonical } from './canonical.ts'

/** Matches strings that are empty, start or end with whitespace, or look like a number or a literal. */
const NEEDS_QUOTES = /^$|^\s|\s$|^-?\d+(\.\d+)?([eE][+-]?\d+)?$|^(true|false|null|nil)$/

/** Formats a value for messages. Ambiguous strings are quoted, so that "1" and 1 look different. */
export function formatHistoryValue(value: unknown): string {
  if (value === undefined || value === null) return 'nil'
  const text = typeof value === 'string' && !NEEDS_QUOTES.test(value) ? value : canonical(value)
  return text.length > 80 ? `${text.slice(0, 79)}…` : text
}
