import { expect, it } from 'vitest'
import { PollPace } from '../../../src/concurrency/lock/store/poll-pace.ts'

/** Lets processes take turns in simulated time. Returns the share of the time in which the lock was in use, and the polls per turn. */
function simulate(processes: number, workMs: number, firstWorkMs = workMs) {
  const TURNS = 4_000
  const queue = Array.from({ length: processes }, () => ({ pace: new PollPace(0), atMs: 0, isHolder: false }))
  let [nowMs, turns, polls] = [0, 0, 0]
  while (turns < TURNS) {
    const next = queue.reduce((a, b) => (b.atMs < a.atMs ? b : a))
    nowMs = next.atMs
    if (next.isHolder) {
      turns++
      queue.shift()
      queue.push({ pace: new PollPace(nowMs), atMs: nowMs, isHolder: false })
    } else if (next === queue[0]) {
      next.isHolder = true
      next.atMs += turns === 0 ? firstWorkMs : workMs
    } else {
      if (turns > 0) polls++
      next.atMs += next.pace.next(queue.indexOf(next), nowMs)
    }
  }
  return { used: (workMs * (TURNS - 1)) / (nowMs - firstWorkMs), pollsPerTurn: polls / TURNS }
}

it.each([
  [2, 3],
  [8, 3],
  [32, 3],
  [8, 50],
])(
  'waiters poll often enough to keep a lock busy most of the time if %i processes each hold it for %i ms',
  (processes, workMs) => {
    const { used, pollsPerTurn } = simulate(processes, workMs)
    expect(used).toBeGreaterThan(0.7)
    expect(pollsPerTurn).toBeLessThan(25)
  },
)

it('speeds up its polls again after a holder has kept the lock for a minute', () => {
  expect(simulate(8, 3, 60_000).used).toBeGreaterThan(0.7)
})

it('polls five times a second while the holder keeps the lock', () => {
  const pace = new PollPace(0)
  let polls = 0
  for (let nowMs = 0; nowMs < 60_000; nowMs += pace.next(1, nowMs)) polls++
  expect(polls).toBeLessThan(320)
})
