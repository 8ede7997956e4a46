const SECONDS = /^\d{1,9}$/

/**
 * Returns the delay in a `Retry-After` header, or undefined if the header is missing or malformed.
 *
 * The header contains seconds or a date. A date is compared with the response's `Date` header, so clock skew
 * between the machines does not matter. A date in the past means a delay of 0.
 * @see RFC 9110, sections 10.2.3 and 5.6.7. All three date formats are supported.
 */
export function retryAfterMs(headers: Pick<Headers, 'get'>, nowMs: number): number | undefined {
  const text = headers.get('retry-after')?.trim() ?? ''
  if (SECONDS.test(text)) return Number(text) * 1_000
  const atMs = dateMs(text)
  if (atMs === undefined) return undefined
  return Math.max(0, atMs - (dateMs(headers.get('date') ?? '') ?? nowMs))
}

function dateMs(text: string): number | undefined {
  // Require a weekday at the start, because `Date.parse` accepts almost any text.
  if (!/^(Mon|Tues?|Wed(nes)?|Thu(rs)?|Fri|Sat(ur)?|Sun)(day)?,? /.test(text)) return undefined
  const ms = Date.parse(text.endsWith('GMT') ? text : `${text} GMT`)
  return Number.isNaN(ms) ? undefined : ms
}
