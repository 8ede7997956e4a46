import { afterEach, expect, it, vi } from 'vitest'
import { timersOf } from '#support/timers'
import { until } from '#support/wait'
import { systemClock } from '../../../src/core/time/clock.ts'
import { after, within } from '../../../src/core/time/timer.ts'

afterEach(() => {
  vi.useRealTimers()
})

it('does not create timers for promises that settle immediately', async () => {
  const timers = timersOf(60_001)
  await Promise.all(Array.from({ length: 100 }, () => within(systemClock, 60_001, Promise.resolve())))
  expect(timers.made()).toBe(0)
})

it('rejects after a short or long timeout if the promise never settles', async () => {
  for (const ms of [20, 1_000]) {
    const began = performance.now()
    const never = new Promise(() => {})
    await expect(within(systemClock, ms, never, () => 'time is up')).rejects.toBe('time is up')
    expect(performance.now() - began).toBeGreaterThanOrEqual(ms - 2)
  }
})

it('creates a timer for an alarm that stays active, and clears it on cancel', async () => {
  const timers = timersOf(60_001)
  const alarms = [after(systemClock, 60_001, () => {}), after(systemClock, 60_001, () => {})]
  await until(() => timers.running() === 2)
  for (const alarm of alarms) alarm.cancel()
  expect(timers.running()).toBe(0)
})

it('creates the timer immediately if a test uses fake timers', () => {
  vi.useFakeTimers()
  const act = vi.fn()
  after(systemClock, 60_000, act)
  vi.advanceTimersByTime(59_999)
  expect(act).not.toHaveBeenCalled()
  vi.advanceTimersByTime(1)
  expect(act).toHaveBeenCalled()
})
