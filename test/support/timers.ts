import { createHook } from 'node:async_hooks'
import { onTestFinished } from 'vitest'

type Timer = NodeJS.Timeout & { readonly _idleTimeout: number; readonly _destroyed: boolean }

export interface TimersOf {
  /** Returns the number of timers that were created. */
  made(): number
  /** Returns the number of timers that have neither fired nor been cleared. */
  running(): number
}

/**
 * Counts new timers whose delay is exactly `ms`. Filtering by delay excludes the timers of the test runner
 * and of earlier test files in the same thread.
 */
export function timersOf(ms: number): TimersOf {
  const seen: Timer[] = []
  const hook = createHook({
    init(_id, type, _trigger, resource) {
      if (type === 'Timeout' && (resource as Timer)._idleTimeout === ms) seen.push(resource as Timer)
    },
  }).enable()
  onTestFinished(() => {
    hook.disable()
  })
  return {
    made: () => seen.length,
    running: () => seen.filter((timer) => !timer._destroyed).length,
  }
}
