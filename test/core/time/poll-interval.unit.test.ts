import { describe, expect, it } from 'vitest'
import { IDLE_DIVISOR, LINGER_MS, PollInterval } from '../../../src/core/time/poll-interval.ts'

const bounds = { minMs: 2, maxMs: 2_000 }

/** Simulates polling until `untilMs`, and returns the poll times. `found` supplies each poll result. */
function pollTimes(
  interval: PollInterval,
  untilMs: number,
  found: (fromMs: number, toMs: number) => boolean,
): number[] {
  const times: number[] = []
  let lastMs = 0
  for (let nowMs = interval.nextAtMs; nowMs < untilMs; nowMs = interval.nextAtMs) {
    times.push(nowMs)
    interval.recordPoll(found(lastMs, nowMs), nowMs, bounds)
    lastMs = nowMs
  }
  return times
}

describe('PollInterval', () => {
  it('stays at minMs while the gaps between messages are shorter than LINGER_MS', () => {
    const every = (gapMs: number) => (fromMs: number, toMs: number) =>
      Math.floor(fromMs / gapMs) !== Math.floor(toMs / gapMs)
    for (const gapMs of [5, LINGER_MS / 2]) {
      const times = pollTimes(new PollInterval(), 2_000, every(gapMs)).filter((ms) => ms > gapMs * 4)
      const gaps = times.slice(1).map((ms, i) => ms - (times[i] as number))
      expect(Math.max(...gaps)).toBe(bounds.minMs)
    }
  })

  it('delays a message by at most a fifth of the idle time, and at most maxMs', () => {
    for (const gapMs of [300, 1_000, 5_000, 9_000, 60_000]) {
      const interval = new PollInterval()
      interval.recordPoll(true, 0, bounds)
      const times = pollTimes(interval, 2 * gapMs + bounds.maxMs, () => false)
      const seenAtMs = times.find((ms) => ms >= gapMs) as number
      expect(seenAtMs - gapMs).toBeLessThanOrEqual(Math.min(bounds.maxMs, gapMs / IDLE_DIVISOR))
    }
  })

  it('reaches maxMs after a few idle polls', () => {
    const interval = new PollInterval()
    interval.recordPoll(true, 0, bounds)
    const times = pollTimes(interval, 60_000, () => false)
    const quick = times.filter((ms) => ms < LINGER_MS)
    expect(quick.length).toBe(LINGER_MS / bounds.minMs - 1)
    const between = times.filter((ms) => ms >= LINGER_MS && ms < IDLE_DIVISOR * bounds.maxMs)
    expect(between.length).toBeLessThan(25)
    const slow = times.filter((ms) => ms >= IDLE_DIVISOR * bounds.maxMs)
    for (const [i, ms] of slow.slice(1).entries()) expect(ms - (slow[i] as number)).toBeCloseTo(bounds.maxMs)
  })

  it('uses the shortest idle interval if its very first poll finds nothing', () => {
    const interval = new PollInterval()
    interval.recordPoll(false, 1_000_000, bounds)
    expect(interval.pauseMs).toBe(LINGER_MS / IDLE_DIVISOR)
  })

  it('makes a poll due immediately after pollNow', () => {
    const interval = new PollInterval()
    interval.recordPoll(false, 1_000, bounds)
    expect(interval.nextAtMs).toBeGreaterThan(1_000)
    interval.pollNow()
    expect(interval.nextAtMs).toBeLessThanOrEqual(1_000)
  })
})
