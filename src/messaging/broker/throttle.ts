/**
 * Timeouts that do not count the time for which a broker throttles its client. A broker that enforces a quota has announced
 * its silence, so that is no outage.
 */
import type { Clock } from '../../core/time/clock.ts'
import { type Alarm, after } from '../../core/time/timer.ts'

export interface Throttled {
  /**
   * Returns the time since the broker has last throttled this client, which is negative while it does. Timeouts of calls to
   * the broker run from that moment. A wrapper around a broker must forward it.
   */
  readonly msSinceThrottled?: (() => number) | undefined
}

/** Like `after`, but starts to count again when a throttling ends. */
export function afterUnthrottled(clock: Clock, ms: number, broker: Throttled, act: () => void): Alarm {
  function check(): void {
    const leftMs = ms - (broker.msSinceThrottled?.() ?? ms)
    if (leftMs > 0) alarm = after(clock, leftMs, check)
    else act()
  }
  let alarm = after(clock, ms, check)
  return { cancel: () => alarm.cancel() }
}

/** Like `within`, but starts to count again when a throttling ends. */
export function withinUnthrottled<T>(
  clock: Clock,
  ms: number,
  broker: Throttled,
  promise: Promise<T>,
  timeoutError: () => unknown = () => new Error(`no response within ${ms} ms`),
): Promise<T> {
  return new Promise<T>((resolve, reject) => {
    const alarm = afterUnthrottled(clock, ms, broker, () => reject(timeoutError()))
    const settled = () => alarm.cancel()
    promise.then(settled, settled)
    promise.then(resolve, reject)
  })
}
