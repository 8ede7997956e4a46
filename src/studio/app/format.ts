import type { Count } from '../../admin/model.ts'

let storeAheadMs: number | undefined

/**
 * Records how far the database's clock is ahead of the browser's clock. Ages are computed with the database's
 * clock, because the browser's clock might be wrong.
 */
export function setStoreTime(nowMs: number): void {
  // A cached response contains an outdated `nowMs`, so the largest offset seen is the most accurate.
  storeAheadMs = Math.max(storeAheadMs ?? Number.NEGATIVE_INFINITY, nowMs - Date.now())
}

export function ageOf(atMs: number): number {
  return Date.now() + (storeAheadMs ?? 0) - atMs
}

export function amount(count: Count | number): string {
  return typeof count === 'number'
    ? count.toLocaleString('en')
    : `${amount(count.value)}${count.isCapped ? '+' : ''}`
}

export function formatCounted(count: Count | number, noun: string): string {
  return `${amount(count)} ${noun}${amount(count) === '1' ? '' : 's'}`
}

export function sum(counts: readonly Count[]): Count {
  return {
    value: counts.reduce((total, { value }) => total + value, 0),
    isCapped: counts.some(({ isCapped }) => isCapped),
  }
}

export function capitalized(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1)
}

/** Indents JSON token by token, because parsing would round large numbers. Returns other text unchanged. */
export function indented(text: string): string {
  try {
    JSON.parse(text)
  } catch {
    return text
  }
  let depth = 0
  const line = () => `\n${'  '.repeat(Math.min(depth, 20))}`
  return text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|\{\}|\[\]|[{}[\],:]|\s+/g, (token) => {
    const opens = token === '{' || token === '['
    const closes = token === '}' || token === ']'
    depth += Number(opens) - Number(closes)
    if (opens || token === ',') return token + line()
    if (closes) return line() + token
    return token === ':' ? ': ' : token.trim()
  })
}
