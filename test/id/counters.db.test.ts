import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { hfOn } from '#support/on-store'
import { until } from '#support/wait'
import { createIdGenerator } from '../../src/api/ids.ts'
import type { AnyHoldfast } from '../../src/api/internals.ts'
import { feistel } from '../../src/id/feistel.ts'
import type { IdGenerator } from '../../src/id/permuted-ids.ts'
import { stores } from '../messaging/inbox/stores.ts'

const permutation = feistel('public')

async function take(ids: IdGenerator, count: number): Promise<bigint[]> {
  const made: bigint[] = []
  for (let i = 0; i < count; i++) made.push(await ids.next())
  return made
}

function describeCounter(make: () => { hf: AnyHoldfast; name: string }): void {
  it('reserves each block once, even if several generators use the same instance', async () => {
    const { hf, name } = make()
    const generators = Array.from({ length: 6 }, () =>
      createIdGenerator(hf, { instance: 9, counter: { name }, permutation, blockSize: 5, prefetch: false }),
    )
    const made = (await Promise.all(generators.map((ids) => take(ids, 40)))).flat()
    expect(new Set(made).size).toBe(240)
    for (const ids of generators) await ids.close()
  })
  it('continues a separate sequence for each instance', async () => {
    const { hf, name } = make()
    const at = async (instance: number, notBelow?: bigint) => {
      await using ids = createIdGenerator(hf, {
        instance,
        counter: { name, notBelow },
        permutation,
        blockSize: 10,
        prefetch: false,
      })
      return ids.decode(await ids.next())
    }
    const far = 2n ** 47n // ahead of the clock
    expect(await at(1, far)).toEqual({ instance: 1, sequence: far })
    expect(await at(1)).toEqual({ instance: 1, sequence: far + 10n })
    expect(await at(2, far)).toEqual({ instance: 2, sequence: far })
    expect(await at(1, far + 1_000n)).toEqual({ instance: 1, sequence: far + 1_000n })
    expect(await at(1, far + 500n)).toEqual({ instance: 1, sequence: far + 1_010n })
    expect(await at(1)).toEqual({ instance: 1, sequence: far + 1_020n })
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
    describeCounter(() => ({ hf: hfOn(opened.store), name: `c${names++}` }))

    it('leases a different instance number to each generator, and the next holder of a number continues its sequence', async () => {
      const { store } = opened
      const make = () =>
        createIdGenerator(hfOn(store), {
          instance: { leased: { scope: 'own', count: 2 } },
          counter: { name: 'own' },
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
      const ids = createIdGenerator(hfOn(store), {
        instance: { leased: { scope: 'lost', ttlMs: 3_000 } },
        counter: { name: 'lost' },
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
