/** Compares the fast checks with the general search, on correct and mutated random histories. */
import { describe, expect, it } from 'vitest'
import { casesOf, SEED } from '../../../../../test/support/random-cases.ts'
import type { HistoryEvent } from '../../../src/check/event.ts'
import { checkLinearizable } from '../../../src/check/linearizability/check.ts'
import type { LinearizableModel } from '../../../src/check/linearizability/models.ts'
import { pairOperations } from '../../../src/check/linearizability/operation.ts'
import { seeded } from '../../../src/race/scheduler/random.ts'
import { mutate, objects, simulate } from './simulated.ts'

const runs = casesOf(30)
/** Limits the search, because concurrent queue operations have too many possible orderings to try. */
const BOUNDS = { maxConfigurations: 3_000 }

function drawn(model: string, seed: number): { events: HistoryEvent[]; changes: number } {
  const random = seeded(seed)
  let events = simulate(model, random, {
    processes: 2 + Math.floor(random() * 3),
    operations: 8 + Math.floor(random() * 40),
    lost: random() < 0.5 ? 0 : 0.08,
  })
  const changes = Math.floor(random() * 3)
  for (let n = 0; n < changes; n += 1) events = mutate(events, random)
  return { events, changes }
}

describe.each(Object.keys(objects) as LinearizableModel[])('%s', (model) => {
  it('the fast check agrees with the search and accepts a correct server', () => {
    const seen = { valid: 0, invalid: 0, unknown: 0 }
    for (let seed = SEED; seed < SEED + runs; seed += 1) {
      const { events, changes } = drawn(model, seed)
      const operations = pairOperations(events)
      const { verdict } = checkLinearizable(operations, { model })
      const { verdict: searched } = checkLinearizable(operations, { model, fast: false, ...BOUNDS })
      seen[searched] += 1
      if (changes === 0) expect(verdict, `seed ${seed}`).toBe('valid')
      if (searched !== 'unknown') expect(verdict, `seed ${seed}`).toBe(searched)
    }
    expect(Math.min(seen.valid, seen.invalid)).toBeGreaterThan(runs / 10)
  })

  it('the longest prefix is linearizable, but not with one more response', () => {
    let ended = 0
    for (let seed = SEED; seed < SEED + runs; seed += 1) {
      const { events } = drawn(model, seed)
      const prefix = checkLinearizable(pairOperations(events), { model, unit: 'operation' }).anomalies[0]
        ?.prefix
      if (prefix === undefined) continue
      ended += 1
      const until = prefix.before.completedAt as number
      const before = pairOperations(events.slice(0, until))
      expect(before.filter(({ known }) => known)).toHaveLength(prefix.operations)
      expect(checkLinearizable(before, { model }).verdict, `seed ${seed}`).toBe('valid')
      const after = pairOperations(events.slice(0, until + 1))
      expect(checkLinearizable(after, { model }).verdict, `seed ${seed}`).toBe('invalid')
    }
    expect(ended).toBeGreaterThan(runs / 10)
  })
})
