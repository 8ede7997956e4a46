/**
 * Returns what an application's error says about its retry. Jobs, steps and handlers all use this function.
 *
 * - `final`: the error has `final: true`, so another attempt cannot succeed.
 * - `unavailable`: the error has `isUnavailable: true`, so the attempt does not count.
 */
export function retryHintOf(error: unknown): 'final' | 'unavailable' | undefined {
  const { final, isUnavailable } = Object(error)
  if (final === true) return 'final'
  return isUnavailable === true ? 'unavailable' : undefined
}
