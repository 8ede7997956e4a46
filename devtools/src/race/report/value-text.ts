import { toPlainValue } from '../oracle/plain-value.ts'

/** Formats a parameter or column value for a report: strings in single quotes, other values as JSON. */
export function valueText(value: unknown): string {
  if (typeof value === 'string') return `'${value}'`
  try {
    return JSON.stringify(value, (_, item) => (typeof item === 'bigint' ? item.toString() : item)) ?? 'null'
  } catch {
    return JSON.stringify(toPlainValue(value)) ?? 'null'
  }
}
