import { describe, expect, it } from 'vitest'
import { keepStore } from '#support/go-back'
import { hfOn } from '#support/on-store'
import { freshStore, inThisRun, storeKinds } from '#support/stores'
import {
  createIdGenerator,
  feistel,
  type IdGenerator,
  memoryCounter,
  multiplicative,
} from '../../src/api/entries/id.ts'

const published = multiplicative('public')
const take = (ids: IdGenerator, count: number) => Promise.all(Array.from({ length: count }, () => ids.next()))

describe.each(inThisRun(storeKinds))('ids without options on %s', (kind) => {
  it('do not reveal how many were issued', async () => {
    await using opened = await freshStore(kind)
    await using ids = createIdGenerator(hfOn(opened.store))
    const [first, second, third] = (await take(ids, 3)) as [bigint, bigint, bigint]
    for (const known of [published, feistel('public')])
      expect(known.decode(third) - known.decode(first)).not.toBe(2n)
    expect(BigInt.asUintN(64, third - second)).not.toBe(BigInt.asUintN(64, second - first))
    expect(ids.decode(third)).toEqual({ instance: 0, sequence: 2n })
  })

  it('share one key, even if several instances create the counter at once', async () => {
    await using opened = await freshStore(kind)
    const generators = [3, 2, 1, 0].map((instance) => createIdGenerator(hfOn(opened.store), { instance }))
    const issued = await Promise.all(generators.map((ids) => ids.next()))
    for (const ids of generators) expect(issued.map((id) => ids.decode(id).instance)).toEqual([3, 2, 1, 0])
  })

  it('are decoded by a generator that has issued none, once it is ready', async () => {
    await using opened = await freshStore(kind)
    const id = await createIdGenerator(hfOn(opened.store)).next()
    await using reader = createIdGenerator(hfOn(opened.store))
    expect(() => reader.decode(id)).toThrow('ids.ready()')
    expect(() => reader.encode({ instance: 0, sequence: 0n })).toThrow('ids.ready()')
    await reader.ready()
    expect(reader.encode(reader.decode(id))).toBe(id)
    expect(reader.decode(id).sequence).toBe(0n)
  })

  it('keep the public keys of a counter from the previous release, also for a new instance', async () => {
    await using opened = await freshStore(kind)
    await opened.store.execute(
      "insert into holdfast_id_counter (name, instance, next_sequence) values ('ids', 5, 4096)",
    )
    for (const instance of [0, 5, 6]) {
      await using ids = createIdGenerator(hfOn(opened.store), { instance })
      expect(ids.decode(published.encode(17n)).sequence).toBe(17n)
      const id = await ids.next()
      expect(published.decode(id) >> 48n).toBe(BigInt(instance))
      expect(ids.decode(id).instance).toBe(instance)
    }
  })

  it('never equal an id that the previous release issues from the same counter', async () => {
    await using opened = await freshStore(kind)
    await using ids = createIdGenerator(hfOn(opened.store))
    const issued = new BigUint64Array(2_000)
    await ids.fill(issued)
    const sequenceAtOldProcess = (id: bigint) => BigInt.asUintN(48, published.decode(id))
    expect([...issued].filter((id) => sequenceAtOldProcess(id) < 2n ** 47n)).toEqual([])
    expect([...issued].map((id) => Number(ids.decode(id).sequence))).toEqual([...issued.keys()])
    const old = published.encode(5_000n)
    expect(ids.encode(ids.decode(old))).toBe(old)
  })

  it('are secret on a counter that a generator with its own key has created', async () => {
    await using opened = await freshStore(kind)
    await createIdGenerator(hfOn(opened.store), { permutation: feistel({ key: 7n }) }).next()
    const [first, second] = await take(createIdGenerator(hfOn(opened.store)), 2)
    expect(published.decode(second as bigint) - published.decode(first as bigint)).not.toBe(1n)
  })

  it('keep their key if the database loses the new counter', async () => {
    await using opened = await freshStore(kind)
    const goBack = await keepStore(opened)
    await using ids = createIdGenerator(hfOn(opened.store), { blockSize: 1, prefetch: false })
    const id = await ids.next()
    await goBack()
    expect(await ids.next()).not.toBe(id)
    await using later = createIdGenerator(hfOn(opened.store))
    await later.ready()
    expect(later.decode(id).sequence).toBe(0n)
  })
})

it('uses the public keys outside a database only on request', () => {
  expect(() => createIdGenerator(memoryCounter(), { instance: 1 })).toThrow("multiplicative('public')")
  for (const permutation of [feistel, multiplicative])
    expect(() => permutation(undefined as never)).toThrow("'public'")
})
