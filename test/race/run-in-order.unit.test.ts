/** A search must have the same result whether it runs schedules concurrently or one at a time. */
import { describe, expect, it } from 'vitest'
import type { Footprint } from '../../src/race/footprint.ts'
import { follow, type NextSchedule, PreemptionSearch } from '../../src/race/preemption-search.ts'
import { seeded } from '../../src/race/random.ts'
import { inOrder } from '../../src/race/run-in-order.ts'

interface Program {
  /** The number of steps of each task. */
  readonly steps: readonly number[]
  readonly skipEquivalent: boolean
  /** The number of the run that does not report which tables it used, as if its SQL were not understood. */
  readonly opaque: number
}

/**
 * Simulates one schedule of tasks that never wait. The steps of each task alternate between two tables.
 * Steps on different tables are independent.
 */
function runOf({ steps }: Program, choices: readonly number[]) {
  const choose = follow(choices, String)
  const left = [...steps]
  const run = { choices: [] as number[], ready: [] as number[][], footprints: [] as Footprint[] }
  while (left.some((count) => count > 0)) {
    const ready = left.flatMap((count, task) => (count > 0 ? [task] : []))
    const choice = choose(ready, run.choices.at(-1), run.choices.length, ready) as number
    const table = `t${((left[choice] as number) + choice) % 2}`
    left[choice] = (left[choice] as number) - 1
    run.choices.push(choice)
    run.ready.push(ready)
    run.footprints.push({ reads: new Set(), locks: new Set([table]), publishes: new Set(), waits: false })
  }
  return run
}

/** Returns the schedules that run up to number `stopAt`, and the schedules that shrinking would try next. */
async function sequence(program: Program, width: number, stopAt: number) {
  const search = new PreemptionSearch(program)
  const random = seeded(width)
  const order: string[] = []
  const asText = (turn: NextSchedule): string =>
    turn.kind === 'prefix' ? turn.prefix.choices.join('') : `${turn.kind} ${turn.number}`
  let ahead = 0
  await inOrder<NextSchedule, ReturnType<typeof runOf> | undefined>({
    width,
    next(under) {
      ahead = Math.max(ahead, under)
      return search.next()
    },
    async run(turn) {
      for (let turns = Math.floor(random() * 4); turns > 0; turns -= 1) await Promise.resolve()
      return turn.kind === 'prefix' ? runOf(program, turn.prefix.choices) : undefined
    },
    learn(turn, run, rest) {
      order.push(asText(turn))
      const stop = order.length > stopAt
      if (stop) search.requeue(rest.flatMap((one) => (one.kind === 'prefix' ? one.prefix : [])))
      if (turn.kind === 'prefix' && run !== undefined) {
        search.learn(turn.prefix, run, order.length === program.opaque ? undefined : run.footprints)
      }
      return stop
    },
  })
  const { bound, extent } = search
  const after: string[] = []
  for (
    let prefix = search.takeBelow(9);
    prefix !== undefined && after.length < 20;
    prefix = search.takeBelow(9)
  ) {
    after.push(prefix.choices.join(''))
    search.learn(prefix, runOf(program, prefix.choices), runOf(program, prefix.choices).footprints)
  }
  return { ahead, result: { order, bound, extent, after } }
}

const PROGRAMS: readonly Program[] = [
  { steps: [3, 3], skipEquivalent: false, opaque: 0 },
  { steps: [4, 3], skipEquivalent: true, opaque: 0 },
  { steps: [2, 2, 2], skipEquivalent: false, opaque: 0 },
  { steps: [3, 3], skipEquivalent: false, opaque: 12 },
  { steps: [2, 2, 2], skipEquivalent: true, opaque: 30 },
]

describe('a search with several schedules in flight', () => {
  it.each(PROGRAMS)(
    'matches a sequential search: steps $steps, skipEquivalent $skipEquivalent, opaque run $strange',
    async (program) => {
      for (const stopAt of [0, 3, 17, 40, 10_000]) {
        const { result: alone } = await sequence(program, 1, stopAt)
        for (const width of [2, 5, 16]) {
          const { ahead, result } = await sequence(program, width, stopAt)
          expect(result, `width ${width}, stopped at ${stopAt}`).toEqual(alone)
          if (stopAt > 100) expect(ahead, 'schedules ran concurrently').toBeGreaterThan(width === 2 ? 0 : 2)
        }
      }
    },
  )

  it('throws the error of the earliest schedule, even if a later schedule fails sooner', async () => {
    const learned: number[] = []
    const numbers = [0, 1, 2, 3].values()
    const work = inOrder<number, void>({
      width: 4,
      next: () => numbers.next().value,
      async run(number) {
        if (number === 1) for (let turns = 0; turns < 10; turns += 1) await Promise.resolve()
        if (number >= 1) throw new Error(`failure ${number}`)
      },
      learn: (number) => {
        learned.push(number)
        return false
      },
    })
    await expect(work).rejects.toThrow('failure 1')
    expect(learned).toEqual([0])
  })
})
