import { expect, it } from 'vitest'
import { type LoopRole, StepPlanner, type StepResult } from '../../../src/messaging/queue/step-planner.ts'

const LEADER = { isNotified: true, isFollowing: false, hasMover: true }
const FOLLOWER = { ...LEADER, isFollowing: true }
const NOTHING = { moved: 0, read: 0, isMore: false, dueInMs: null }

/** Returns a planner whose first step ran at 0 ms, and whose polls have slowed down to 1,000 ms at 10,000 ms. */
function idlePlanner(role: LoopRole = LEADER) {
  const planner = new StepPlanner({ minMs: 10, maxMs: 1_000 }, { random: () => 0.5 })
  function step(nowMs: number, result: Partial<StepResult> = {}, meanwhile = () => {}) {
    const begun = planner.begin(nowMs, false)
    const tasks = planner.takeTasks(begun, role)
    meanwhile()
    planner.succeeded(begun, { ...NOTHING, wasFull: tasks.isFull, ...result }, nowMs, role)
    return { ...begun, ...tasks }
  }
  const first = step(0)
  step(10_000)
  return { planner, step, first }
}

it('the queue planner schedules every task in its first step, and repeats the full check after ten minutes', () => {
  const { step, first } = idlePlanner(FOLLOWER)
  expect(first).toMatchObject({ isMove: true, isSearch: true, isCheck: true, isFull: true })
  expect([step(599_000).isFull, step(600_000).isFull]).toEqual([false, true])
})

it.each([
  ['nothing', {}, 12_000],
  ['a message for which no notification arrived', { read: 1 }, 11_010],
  ['several messages for which no notification arrived', { read: 4 }, 11_020],
  ['a backlog', { moved: 64, isMore: true }, 0],
  ['another process moving messages', { moved: null }, 11_010],
  ['a delayed message', { dueInMs: 300 }, 11_300],
])(
  'the queue planner chooses the time of its next step after a poll that finds %s',
  (_found, result, nextAtMs) => {
    const { planner, step } = idlePlanner()
    step(11_000, result)
    expect(planner.nextAtMs(false)).toBe(nextAtMs)
  },
)

it('the queue planner defers a request that arrives mid-step to the next step, without polling faster afterwards', () => {
  const { planner, step } = idlePlanner()
  step(11_000, { read: 1 }, () => planner.request({ isSearch: true }))
  expect(planner.nextAtMs(false)).toBe(11_010)
  expect(step(11_010)).toMatchObject({ isPoll: false, isSearch: true, isCheck: false })
  expect(planner.nextAtMs(false)).toBe(12_010)
})

it('a non-leading worker moves messages to the queue only if it has not heard of a recent move, or a delayed message is due', () => {
  const { planner, step } = idlePlanner(FOLLOWER)
  planner.heardOfMove(10_900)
  expect(step(11_000, { dueInMs: 100 }).isMove).toBe(false)
  expect(step(11_100)).toMatchObject({ hasDelayed: true, isMove: true, isCheck: true })
  expect(step(12_100)).toMatchObject({ hasDelayed: false, isMove: true })
})

it('the queue planner runs its periodic check early after many messages were moved to the queue', () => {
  const { step } = idlePlanner()
  const checks = [1, 2, 3].map((ms) => step(10_000 + ms, { moved: 128, isMore: true }).isCheck)
  expect(checks).toEqual([false, false, true])
})

it('the queue planner backs off after failures, even during a backlog', () => {
  const { planner, step } = idlePlanner()
  planner.failed(10_000, LEADER)
  const firstAtMs = planner.nextAtMs(true)
  expect(firstAtMs).toBeGreaterThan(10_000)
  planner.failed(10_000, LEADER)
  expect(planner.nextAtMs(true)).toBeGreaterThan(firstAtMs)
  expect(step(10_800).isCheck).toBe(true)
  expect(planner.nextAtMs(true)).toBe(0)
})
