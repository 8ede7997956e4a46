import { httpStatusOf } from '../refusal.ts'

/**
 * How harmful a difference is. This ranking decides when a search stops, how findings are sorted, and whether
 * `holdfast hunt` fails.
 * - `rows`: the stored rows differ.
 * - `status`: the rows are the same, but a task ends differently. For example, it succeeds instead of being rejected.
 * - `body`: only a returned value, an error message or a random value differs.
 */
export type Harm = 'rows' | 'status' | 'body'

const WORST_FIRST: readonly Harm[] = ['rows', 'status', 'body']

/** Compares two levels for sorting, so that the worse one comes first. */
export function byHarm(a: Harm, b: Harm): number {
  return WORST_FIRST.indexOf(a) - WORST_FIRST.indexOf(b)
}

/**
 * Classifies a task's result as a success, redirect, refusal or failure. Results in the same class, such as the
 * statuses 400 and 404, count as equivalent for the caller.
 */
export function statusClassOf(value: unknown): string {
  const status = httpStatusOf(value) ?? 200
  if (status >= 400) return status >= 500 ? 'failure' : 'refusal'
  const { location, body } = (value ?? {}) as { location?: unknown; body?: { errors?: unknown } | null }
  // The status alone can hide a failure. A form handler may redirect to `/login?error=1`, and a GraphQL server
  // responds with status 200 and a list of errors.
  if (status >= 300 && typeof location === 'string')
    return `redirect to ${location.replace(/\?.*/s, '')}${/[?&]error=/.test(location) ? ' with an error' : ''}`
  return Array.isArray(body?.errors) && body.errors.length > 0 ? 'refusal' : 'success'
}
