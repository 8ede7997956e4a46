import { describe, expect, it } from 'vitest'
import { seeded, seedOf } from '../../../src/race/scheduler/random.ts'
import type { Choose } from '../../../src/race/scheduler/run-record.ts'
import { byPriority, PrioritySearch } from '../../../src/race/search/priority-search.ts'

const TASKS = 2
const STEPS = 4

/** Returns the schedule that `choose` produces for two tasks that have `STEPS` steps each and never wait. */
function scheduleOf(choose: Choose): string {
  const left = [STEPS, STEPS]
  let text = ''
  for (let last: number | undefined; left.some((steps) => steps > 0);) {
    const ready = left.flatMap((steps, task) => (steps > 0 ? [task] : []))
    const choice = choose(ready, last, text.length, ready) as number
    left[choice] = (left[choice] as number) - 1
    text += 'ab'[choice]
    last = choice
  }
  return text
}

describe('random priorities', () => {
  it.each([
    { depth: 2, race: /^aabbbbaa$/ },
    { depth: 3, race: /^aabbaabb$/ },
  ])('find a race of depth $depth as often as section 3 of the PCT paper guarantees', ({ depth, race }) => {
    const random = seeded(5)
    const schedules = 40_000
    let found = 0
    for (let n = 0; n < schedules; n += 1) {
      const choose = byPriority({ tasks: TASKS, steps: TASKS * STEPS, depth, random })
      if (race.test(scheduleOf(choose))) found += 1
    }
    const promised = schedules / (TASKS * (TASKS * STEPS) ** (depth - 1))
    // Allows four standard deviations below the mean, so that the test would also pass with other seeds.
    expect(found).toBeGreaterThan(promised - 4 * Math.sqrt(promised))
  })

  it('run a task to completion if its priority never changes', () => {
    const choose = byPriority({ tasks: TASKS, steps: 8, depth: 1, random: seeded(1) })
    expect(scheduleOf(choose)).toMatch(/^(aaaabbbb|bbbbaaaa)$/)
  })

  it('report the probability of missing a race of each depth', () => {
    const search = new PrioritySearch({ tasks: 2, steps: 8 })
    expect(search.bounds()).toEqual([])
    for (let n = 0; n < 21; n += 1) search.ran(search.next())
    expect(search.bounds()).toEqual([
      { depth: 2, schedules: 11, missedAtMost: (1 - 1 / 16) ** 11 },
      { depth: 3, schedules: 10, missedAtMost: (1 - 1 / 128) ** 10 },
    ])
  })

  it('are the same for the same seed', () => {
    const all = (seed: number): string[] =>
      Array.from({ length: 30 }, (_, number) =>
        scheduleOf(byPriority({ tasks: TASKS, steps: 8, depth: 2, random: seeded(seedOf(seed, number)) })),
      )
    expect(all(3)).toEqual(all(3))
    expect(all(3)).not.toEqual(all(4))
    expect(new Set(all(3)).size).toBeGreaterThan(5)
  })
})
