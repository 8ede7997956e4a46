import { canonical } from '../core/canonical.ts'

/** Numbers, words of JSON, and texts whose ends cannot be seen. */
const LIKE_ANOTHER = /^$|^\s|\s$|^-?\d+(\.\d+)?([eE][+-]?\d+)?$|^(true|false|null|nil)$/

/** How a value is shown to a person. A text that looks like another value has quotes, so that '1' and 1 differ. */
export function formatHistoryValue(value: unknown): string {
  if (value === undefined || value === null) return 'nil'
  const text = typeof value === 'string' && !LIKE_ANOTHER.test(value) ? value : canonical(value)
  return text.length > 80 ? `${text.slice(0, 79)}…` : text
}
