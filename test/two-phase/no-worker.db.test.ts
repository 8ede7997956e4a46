/** A coordinator has left a branch prepared, and no worker runs the recovery. */
import { type CoordinatorOptions, createTwoPhase } from 'holdfast/two-phase'
import { afterEach, expect, it } from 'vitest'
import type { StoreKind } from '#support/stores'
import { failpoints } from '../../src/api/testing/index.ts'
import { add, balances, openBank } from './banks.ts'

afterEach(() => failpoints.reset())

async function abandon(state: 'decided' | 'undecided', kind?: StoreKind, options?: CoordinatorOptions) {
  const [eu, us] = [await openBank(kind), await openBank()]
  const both = createTwoPhase(eu.hf, { eu: eu.hf, us: us.hf }, options)
  const transfer = (amount: number) =>
    both.transaction((tx) => add(tx.eu, -amount).then(() => add(tx.us, amount)))
  for (const point of state === 'decided' ? ['decided'] : ['prepared', 'giving-up'])
    failpoints.arm(`two-phase.${point}`, 'throw', { times: 1 })
  await expect(transfer(10)).rejects.toThrow()
  expect((await both.prepared()).branches).toHaveLength(1)
  return { eu, us, both, transfer }
}

it.for([
  ['decided', 'postgres', [89, 111]],
  ['undecided', 'postgres', [99, 101]],
  ['decided', 'sqlite', [89, 111]],
  ['undecided', 'sqlite', [99, 101]],
] as const)(
  'a transaction that is blocked by an abandoned, %s branch recovers it and warns, with the decision log on %s',
  async ([state, kind, after]) => {
    const options = state === 'undecided' ? { recovery: { inDoubtTimeoutMs: 1_500 } } : {}
    const { eu, us, transfer } = await abandon(state, kind, options)
    await transfer(1)
    expect(await balances(eu, us)).toEqual(after)
    await expect.poll(() => eu.warnings).toEqual([expect.stringMatching(/abandoned.*worker.*recovery/)])
  },
)

it('a blocked transaction does not recover a prepared branch whose coordinator may still decide', async () => {
  const { eu, both } = await abandon('undecided')
  const giveUp = new AbortController()
  let passes = 0
  failpoints.arm('two-phase.recover.listed', () => void (++passes === 2 && giveUp.abort(new Error('enough'))))
  await expect(both.transaction((tx) => add(tx.us, 1), { signal: giveUp.signal })).rejects.toThrow('enough')
  expect((await both.prepared()).branches).toHaveLength(1)
  expect(eu.warnings).toEqual([])
})

it('worker.drain() runs recovery once, and returns false if a prepared branch remains', async () => {
  const { eu, us, both } = await abandon('decided')
  const worker = eu.hf.worker([both.recovery])
  failpoints.arm('two-phase.recover.ending', 'throw', { times: 1 })
  expect(await worker.drain()).toBe(false)
  expect(eu.warnings).toHaveLength(1)
  expect(await worker.drain()).toBe(true)
  expect(await balances(eu, us)).toEqual([90, 110])
})

it('a worker that is given the recovery of two unnamed coordinators throws, and suggests the `name` option', async () => {
  const { hf } = await openBank('sqlite')
  const recoveries = [createTwoPhase(hf, { a: hf }).recovery, createTwoPhase(hf, { b: hf }).recovery]
  expect(() => hf.worker(recoveries)).toThrow(/listed twice.*name option/)
})
