import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { until } from '../../../../test/support/wait.ts'
import { feistel } from '../../src/id/feistel.ts'
import { leasedInstance } from '../../src/id/leased-instance.ts'
import { type PermutedIds, permutedIds } from '../../src/id/permuted-ids.ts'
import type { SequenceSource } from '../../src/id/source.ts'
import { storeCounter } from '../../src/id/store-counter.ts'
import { stores } from '../messaging/inbox/stores.ts'

const permutation = feistel('public')

async function take(ids: PermutedIds, count: number): Promise<bigint[]> {
  const made: bigint[] = []
  for (let i = 0; i < count; i++) made.push(await ids.next())
  return made
}

function describeCounter(make: () => { counter(options?: { notBelow?: bigint }): SequenceSource }): void {
  it('reserves each block once, even if several generators use the same instance', async () => {
    const { counter } = make()
    const generators = Array.from({ length: 6 }, () =>
      permutedIds({ instance: 9, source: counter(), permutation, blockSize: 5, prefetch: false }),
    )
    const made = (await Promise.all(generators.map((ids) => take(ids, 40)))).flat()
    expect(new Set(made).size).toBe(240)
    for (const ids of generators) await ids.close()
  })
  it('continues a separate sequence for each instance', async () => {
    const { counter } = make()
    const at = async (instance: number, notBelow?: bigint) => {
      await using ids = permutedIds({
        instance,
        source: counter(notBelow === undefined ? {} : { notBelow }),
        permutation,
        blockSize: 10,
        prefetch: false,
      })
      return ids.decode(await ids.next())
    }
    expect(await at(1)).toEqual({ instance: 1, sequence: 0n })
    expect(await at(1)).toEqual({ instance: 1, sequence: 10n })
    expect(await at(2)).toEqual({ instance: 2, sequence: 0n })
    expect(await at(1, 1_000n)).toEqual({ instance: 1, sequence: 1_000n })
    expect(await at(1, 500n)).toEqual({ instance: 1, sequence: 1_010n })
    expect(await at(1)).toEqual({ instance: 1, sequence: 1_020n })
    expect(await at(3, 2n ** 48n - 10n)).toEqual({ instance: 3, sequence: 2n ** 48n - 10n })
    await expect(at(3)).rejects.toMatchObject({ code: 'ID_EXHAUSTED' })
  })
}

for (const { name, open } of stores) {
  describe(`in the store ${name}`, () => {
    let opened: Awaited<ReturnType<typeof open>>
    beforeAll(async () => {
      opened = await open()
    })
    afterAll(() => opened[Symbol.asyncDispose]())
    let names = 0
    describeCounter(() => {
      const counterName = `c${names++}`
      return { counter: (options) => storeCounter(opened.store, { name: counterName, ...options }) }
    })

    it('leases a different number to each generator, and the next holder continues its sequence', async () => {
      const { store } = opened
      const make = () =>
        permutedIds({
          instance: leasedInstance(store, { scope: 'own', count: 2 }),
          source: storeCounter(store, { name: 'own' }),
          permutation,
          blockSize: 10,
        })
      const [a, b, c] = [make(), make(), make()]
      const first = [a.decode(await a.next()), b.decode(await b.next())]
      expect(first.map((parts) => parts.instance).sort()).toEqual([0, 1])
      await expect(c.next()).rejects.toMatchObject({ code: 'ID_IN_USE' })
      await a.close()
      const third = c.decode(await c.next())
      expect(third.instance).toBe(first[0]?.instance)
      expect(third.sequence).toBeGreaterThan(first[0]?.sequence as bigint)
      await b.close()
      await c.close()
    })

    it('stops when the lease of its number is lost', async () => {
      const { store } = opened
      const ids = permutedIds({
        instance: leasedInstance(store, { scope: 'lost', ttlMs: 3_000 }),
        source: storeCounter(store, { name: 'lost' }),
        permutation,
      })
      await ids.next()
      await store.execute(
        `update holdfast_lease set owner = 'another', epoch = epoch + 1, until_ms = until_ms + 60000 where scope = 'id/lost'`,
      )
      await until(() => ids.signal.aborted)
      await expect(ids.next()).rejects.toMatchObject({ code: 'IDS_STOPPED', cause: { code: 'LEASE_LOST' } })
      await ids.close()
    })
  })
}
