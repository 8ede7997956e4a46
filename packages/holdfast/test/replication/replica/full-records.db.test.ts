/** On SQLite, each restart adds a writer's name to each key of a map that it changes. */
import { holdfast, silentLog } from 'holdfast'
import { createReplica, observedRemoveMap, pnCounter } from 'holdfast/replica'
import { expect, it } from 'vitest'
import { tempFolder } from '#support/files'
import { storeKinds } from '#support/stores'
import { openMember } from './http-member.ts'

const members = ['shop', 'office']
const sales = observedRemoveMap(pnCounter)
const collections = { sales: { merge: sales }, sold: { merge: pnCounter } }
const DISHES = Array.from({ length: 100 }, (_, dish) => `dish-${dish}`)

it('warns days before a map is full, and the full map can be split', async () => {
  using folder = tempFolder('full')
  let day = 0
  const warnings: { day: number; text: string }[] = []
  const log = {
    ...silentLog,
    warn: (...line: unknown[]) => warnings.push({ day, text: JSON.stringify(line) }),
  }
  async function restart() {
    const hf = holdfast(`sqlite:${folder.file('shop.db')}`, { log })
    await hf.migrate()
    const replica = createReplica(hf, { id: 'shop', members, collections })
    return { hf, replica, [Symbol.asyncDispose]: () => hf.close() }
  }
  async function sellEachDish(): Promise<void> {
    await using shop = await restart()
    await shop.replica.update(shop.hf, 'sales', 'all', (all, writer) =>
      DISHES.reduce(
        (map, dish) => sales.update(map, writer, dish, (count, name) => pnCounter.add(count, name, 1)),
        all,
      ),
    )
  }
  async function sellUntilRefused(): Promise<never> {
    for (; day < 60; day++) await sellEachDish()
    throw new Error('the map has not filled up')
  }

  const advice = /names of \d+ writers.*one record per key/
  await expect(sellUntilRefused()).rejects.toMatchObject({
    code: 'PAYLOAD_INVALID',
    message: expect.stringMatching(advice),
  })
  expect(warnings.map(({ text }) => text)).toEqual([expect.stringMatching(advice)])
  expect(warnings[0]?.text).toContain('"collection":"sales"')
  expect(warnings[0]?.day).toBeLessThanOrEqual(day - 5)

  await using shop = await restart()
  const { hf, replica } = shop
  await hf.transaction(async (tx) => {
    await replica.update(tx, 'sales', 'all', async (all, writer) => {
      for (const dish of sales.keys(all)) {
        const total = Number(pnCounter.total(sales.get(all, dish) ?? pnCounter.empty))
        await replica.update(tx, 'sold', dish, (count, name) => pnCounter.add(count, name, total))
      }
      return sales.keys(all).reduce((rest, dish) => sales.remove(rest, writer, dish), all)
    })
  })
  for (const dish of DISHES)
    expect(pnCounter.total((await replica.get('sold', dish)).value ?? pnCounter.empty)).toBe(BigInt(day))
  expect(sales.keys((await replica.get('sales', 'all')).value ?? sales.empty)).toEqual([])
})

it('also warns about a plain value that updates have grown', async () => {
  const collections = { notes: { merge: 'last-writer-wins' } } as const
  const { hf, replica, warnings } = await openMember('sqlite', { id: 'shop', members, collections })
  const append = () => replica.update(hf, 'notes', 'ada', (notes) => `${notes ?? ''}${'x'.repeat(20_000)}`)
  await append()
  expect(warnings).toEqual([])
  await append()
  await append()
  expect(warnings).toEqual([expect.stringContaining('several records')])
  await expect(append()).rejects.toThrow(/the limit is 65536.*several records/)
})

it.for(storeKinds)('reports a conflict if two first puts meet on %s', async (kind) => {
  const collections = { cart: { merge: 'multi-value' } } as const
  const { hf, replica, put } = await openMember(kind, { id: 'shop', members, collections })
  const ends = await Promise.allSettled([put('cart', 'ada', 'soup'), put('cart', 'ada', 'salad')])
  const conflict = { code: 'REPLICA_STALE_CONTEXT', message: expect.stringContaining('context of get()') }
  expect(ends.filter(({ status }) => status === 'rejected')).toMatchObject([{ reason: conflict }])
  await expect(hf.transaction((tx) => replica.delete(tx, 'cart', 'ada'))).rejects.toMatchObject(conflict)
  expect((await replica.get('cart', 'ada')).values).toHaveLength(1)
})
