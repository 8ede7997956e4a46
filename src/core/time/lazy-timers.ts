/**
 * Delays the creation of timers for long timeouts.
 *
 * Every transaction and request has a timeout, but most finish within milliseconds. Creating and clearing a
 * timer for each timeout caused a third of the overhead of a SQLite transaction. New alarms therefore wait in
 * a list. One shared timer fires after `LAZY_DELAY_MS`, and only the alarms that are still active get a real
 * timer.
 */
import { asOwnWork } from '../diagnostics/channels.ts'
import { canShareTimers } from './host-timers.ts'

/** Timeouts shorter than this get their timer immediately, because a delay would be noticeable. */
const LONG_MS = 1_000

/** The longest delay before an alarm's timer is created. The alarm can fire late by this amount. */
const LAZY_DELAY_MS = 10

interface Armable {
  arm(): void
}

let pending: Armable[] = []
let isScheduled = false
const originalSetTimeout = globalThis.setTimeout

/**
 * Schedules `alarm.arm()` to run within `LAZY_DELAY_MS`. Returns false if the timeout is short or
 * `setTimeout` is mocked. In those cases, the caller must arm the alarm itself.
 */
export function armLazily(alarm: Armable, ms: number): boolean {
  if (ms < LONG_MS || !canShareTimers || globalThis.setTimeout !== originalSetTimeout) return false
  pending.push(alarm)
  if (!isScheduled) {
    isScheduled = true
    // Detach the timer from the current request, because all pending alarms inherit its async context.
    asOwnWork(() => setTimeout(armPending, LAZY_DELAY_MS))
  }
  return true
}

/**
 * Removes a cancelled alarm from the pending list. For speed, only the last entry is checked. A cancelled
 * alarm can therefore remain in the list, and must ignore a later call of `arm`.
 */
export function cancelLazyArming(alarm: Armable): void {
  if (pending.at(-1) === alarm) pending.pop()
}

function armPending(): void {
  isScheduled = false
  const alarms = pending
  pending = []
  for (const alarm of alarms) alarm.arm()
}
