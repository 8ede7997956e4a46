/** Lives through generated years in production. See "The lifecycle test" in docs/contributing/testing.md. */
import { holdfast } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { expect, it } from 'vitest'
import { explain, shrink } from './explain.ts'
import { SITUATIONS, type Situation } from './ledger.ts'
import { live } from './live.ts'
import { ACTIONS } from './operator.ts'
import { makePlan, type Plan } from './plan.ts'
import { OPERATOR } from './production.ts'
import { numbersIn, seedsOfRun } from './seeds.ts'

const [shrinkMinutes = 10] = numbersIn('SHRINK_MINUTES') ?? []
const FIXED_SEEDS = [4, 17]
const seeds = seedsOfRun(FIXED_SEEDS)
const events = numbersIn('EVENTS')

it('knows every action of createAdmin', async () => {
  const hf = holdfast('postgres://localhost/unused')
  const refusal = await createAdmin(hf)
    .run({ action: '?' } as never, OPERATOR)
    .catch(String)
  await hf.close()
  const offered = String(refusal).match(/(?<=["'])[a-z-]+\.[a-z-]+(?=["'])/g)
  expect(offered?.sort()).toEqual(Object.keys(ACTIONS).sort())
})

const occurred = new Set<Situation>()

/** All failed seeds share the time for shrinking. */
let shrinkUntilMs: number | undefined

it.concurrent.for(seeds)(
  'keeps its guarantees in the year of seed %i',
  { timeout: (20 + shrinkMinutes) * 60_000 },
  async (seed) => {
    const whole = makePlan(seed)
    const plan = {
      ...whole,
      timeline: whole.timeline.filter(({ number }) => events?.includes(number) ?? true),
    }
    const outcome = await live(plan)
    for (const situation of FIXED_SEEDS.includes(seed) ? outcome.ledger.situations : [])
      occurred.add(situation)
    const [first] = outcome.ledger.violations
    if (first === undefined) return
    process.stderr.write(`${explain(plan, outcome)}\n`) // at once, because shrinking takes minutes
    shrinkUntilMs ??= performance.now() + shrinkMinutes * 60_000
    const again = async (shorter: Plan) => (await live(shorter)).ledger.violations
    throw new Error(
      await shrink(plan, first.invariant, again, () => performance.now() < (shrinkUntilMs ?? 0)),
    )
  },
)

if (numbersIn('SEEDS') === undefined && events === undefined)
  it('has met each situation that an invariant needs, in the fixed seeds', () => {
    expect(SITUATIONS.filter((situation) => !occurred.has(situation))).toEqual([])
  })
