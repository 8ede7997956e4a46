import { setTimeout as sleep } from 'node:timers/promises'
import { LONG_WAIT_MS } from './time/limits.ts'

export interface UntilOptions {
  /**
   * The longest wait (default `LONG_WAIT_MS`). The limit exists only to stop a hanging test, so change it only in
   * tests about timing.
   */
  readonly deadlineMs?: number
  /** Pause between two evaluations. Default 10. */
  readonly intervalMs?: number
  /** Completes the error message "gave up waiting for …". */
  readonly what?: string
}

/**
 * Waits until `condition` returns a truthy value, and returns it. Use it instead of fixed sleeps.
 *
 * A condition that throws is evaluated again. If the deadline passes, its last error is the `cause`.
 */
export async function until<T>(
  condition: () => T | Promise<T>,
  options: UntilOptions = {},
): Promise<NonNullable<T>> {
  const { deadlineMs = LONG_WAIT_MS, intervalMs = 10, what = 'the condition' } = options
  const endMs = performance.now() + deadlineMs
  let cause: unknown
  for (;;) {
    try {
      const answer = await condition()
      if (answer) return answer
      cause = undefined
    } catch (error) {
      cause = error
    }
    if (performance.now() >= endMs)
      throw new Error(`gave up waiting for ${what} after ${deadlineMs} ms`, { cause })
    await sleep(intervalMs)
  }
}
