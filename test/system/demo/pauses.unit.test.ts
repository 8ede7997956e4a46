/** Tests when the supervisor allows a process to pause, and when it resumes the process. */
import { expect, it } from 'vitest'
import { Pauses } from '../../../examples/food-delivery/run/pauses.ts'
import { Timeline } from '../../../examples/food-delivery/run/timeline.ts'
import { ordersToPauseIn } from '../../../examples/food-delivery/saga/pause.ts'

const keysOf = (count: number): string[] => Array.from({ length: count }, (_, i) => `order-${i}`)

/**
 * Creates `Pauses` and a factory for fake processes, which finish their pause as soon as they are resumed.
 */
function setUp() {
  const ended = new Set<string>()
  const orders = {
    has: (key: string) => ended.has(key),
    get count() {
      return ended.size
    },
  }
  const pauses = new Pauses(new Timeline(), orders)
  const process = (key: string, hasSuccessor: () => boolean) => {
    const answers: boolean[] = []
    let alive = true
    const pausable = {
      isAlive: () => alive,
      hasSuccessor,
      wake: () => pauses.finish(pausable, key),
    }
    const ask = (forced: boolean, about = key): Promise<void> =>
      pauses.ask(pausable, {
        service: 'order',
        key: about,
        forced,
        answer: (granted) => answers.push(granted),
      })
    const die = (): void => {
      alive = false
    }
    return { pausable, answers, ask, die }
  }
  return { ended, pauses, process }
}

it('selects at least one order for a forced pause, from the first half of the workload', () => {
  for (const count of [1, 2, 60, 150]) {
    const [key, ...more] = ordersToPauseIn(keysOf(count), 7)
    expect(more).toEqual([])
    expect(keysOf(Math.ceil(count / 2))).toContain(key)
  }
  expect(ordersToPauseIn(keysOf(1_000), 1)).toHaveLength(4)
  expect(ordersToPauseIn(keysOf(500), 3)).toEqual(ordersToPauseIn(keysOf(500), 3))
  expect(ordersToPauseIn([], 3)).toEqual([])
})

it('resumes a paused process only after its order has finished', async () => {
  const { ended, pauses, process } = setUp()
  const { pausable, answers, ask } = process('order-1', () => true)
  const asked = ask(true)
  expect([answers, pauses.isPaused(pausable), pauses.count]).toEqual([[true], true, 1])
  ended.add('order-1')
  await asked
  expect([pauses.isPaused(pausable), pauses.count]).toEqual([false, 0])
})

it('delays a forced pause and refuses an optional pause while no process can take over', async () => {
  const { ended, process } = setUp()
  let canTakeOver = false
  const { answers, ask } = process('order-1', () => canTakeOver)
  await ask(false)
  expect(answers).toEqual([false])
  const asked = ask(true)
  ended.add('order-1')
  canTakeOver = true
  await asked
  expect(answers).toEqual([false, true])
})

it('lets only one process force a pause for the same order', async () => {
  const { ended, process } = setUp()
  const [first, second] = [process('order-1', () => true), process('order-1', () => true)]
  const asked = first.ask(true)
  await second.ask(true)
  expect([first.answers, second.answers]).toEqual([[true], [false]])
  ended.add('order-1')
  await asked
})

it('refuses a second pause while the process is paused', async () => {
  const { ended, process } = setUp()
  const { answers, ask } = process('order-1', () => true)
  const asked = ask(true)
  await ask(false, 'order-2')
  expect(answers).toEqual([true, false])
  ended.add('order-1')
  await asked
})

it('grants a forced pause to another process if the first process dies', async () => {
  const { ended, pauses, process } = setUp()
  const gone = process('order-1', () => false)
  const asked = gone.ask(true)
  gone.die()
  await asked
  expect(gone.answers).toEqual([false])

  const dying = process('order-1', () => true)
  const again = dying.ask(true)
  dying.die()
  await again
  expect([dying.answers, pauses.count]).toEqual([[true], 0])

  const next = process('order-1', () => true)
  const last = next.ask(true)
  ended.add('order-1')
  await last
  expect(next.answers).toEqual([true])
})
