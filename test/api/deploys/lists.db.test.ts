/** A schema changes the items of a list, and Holdfast must find out which stored item each one came from. */

import { randomUUID } from 'node:crypto'
import { createReplica } from 'holdfast/replica'
import { describe, expect, it, vi } from 'vitest'
import { z } from 'zod'
import { LONG_TTL_MS } from '#support/leases'
import { freshShop, openShop } from '../messages/shop.ts'

/** Starts a job without a schema, and returns the input that it receives when it runs with `schema`. */
async function throughJob(schema: z.ZodType, value: object): Promise<unknown> {
  const old = await freshShop('sqlite')
  const handle = await old.hf.job('order', (input: unknown) => input).start(old.hf, value)
  const { hf } = openShop(old.url)
  await hf.worker([hf.job('order', (input) => input, { schema })], { ttlMs: LONG_TTL_MS }).drain()
  return handle.result()
}

/** Stores a record without a schema, and returns its value after an `update` that uses `schema`. */
async function throughReplica(schema: z.ZodType, value: object): Promise<unknown> {
  const old = await freshShop('sqlite')
  const { hf } = openShop(old.url)
  const member = { id: 'shop', members: ['office', 'shop'] }
  const merge = 'last-writer-wins'
  const plain = createReplica(old.hf, { ...member, collections: { order: { merge } } })
  const checked = createReplica(hf, { ...member, collections: { order: { merge, schema } } })
  for (const key of ['updated', 'replaced']) await plain.put(old.hf, 'order', key, value)
  await checked.put(hf, 'order', 'replaced', value, { onUnknownFields: 'keep' })
  await checked.update(hf, 'order', 'updated', (order) => order)
  return (await plain.get('order', 'updated')).value
}

const Line = z.object({ sku: z.string().toUpperCase() })
const Sorted = z.array(Line).transform((lines) => lines.toSorted((a, b) => a.sku.localeCompare(b.sku)))
const linesOf = (length: number, prefix: string) =>
  Array.from({ length }, (_, n) => ({ sku: `${prefix}${n}`, note: n }))

describe.each([
  ['a waiting job', throughJob],
  ['a replicated record', throughReplica],
])('applying a schema to a list in %s', (_, through) => {
  it.for<[string, z.ZodType, string]>([
    ['changes each item', z.object({ lines: z.array(Line) }), 'A'],
    ['also keeps unknown fields', z.object({ lines: z.array(Line.loose()) }), 'A'],
    [
      'also generates ids',
      z.object({ lines: z.array(Line.extend({ id: z.string().default(randomUUID) })) }),
      'A',
    ],
    ['also sorts another list', z.object({ lines: z.array(Line), gifts: Sorted }), 'A'],
    [
      'would change its own output',
      z.object({ lines: z.array(Line.transform(({ sku }) => ({ sku: `${sku}!` }))) }),
      'a',
    ],
  ])('takes linear time if the schema %s', async ([, schema, prefix]) => {
    /** Measures the comparisons of list items, by counting their calls of `Object.entries` and `Object.keys`. */
    async function countVisits(length: number): Promise<number> {
      const spies = [vi.spyOn(Object, 'entries'), vi.spyOn(Object, 'keys')]
      try {
        const result = await through(schema, { lines: linesOf(length, 'a'), gifts: linesOf(3, 'G') })
        const visits = spies
          .flatMap(({ mock }) => mock.calls)
          .filter(([value]) => 'sku' in Object(value)).length
        expect(result).toMatchObject({ lines: linesOf(length, prefix) })
        return visits
      } finally {
        for (const spy of spies) spy.mockRestore()
      }
    }
    const ofShortList = await countVisits(20)
    expect(ofShortList).toBeGreaterThan(20)
    expect(await countVisits(200)).toBeLessThanOrEqual(10 * ofShortList)
  })
})

it("adds a new schema field to the right list item, even if an item's transformed value equals another item's stored value", async () => {
  const Doubled = z.object({ n: z.number() }).transform(({ n }) => ({ n: 2 * n, label: `of ${n}` }))
  const stored = [{ n: 1 }, { n: 2 }, { n: 4 }]
  expect(await throughJob(z.array(Doubled), stored)).toEqual(stored.map(({ n }) => ({ n, label: `of ${n}` })))
})

describe.each([2, 3, 4])('a schema that reverses a list of %i items', (length) => {
  const Lines = z.array(Line.transform(({ sku }) => ({ sku, label: `of ${sku}` })))
  const lines = linesOf(length, 'A')
  const labelled = lines.map((line) => ({ ...line, label: `of ${line.sku}` }))

  it.for<[string, typeof Lines]>([
    ['of any length', Lines],
    ['of a fixed length', Lines.length(length)],
    ['without duplicates', Lines.refine((all) => new Set(all.map(({ sku }) => sku)).size === all.length)],
  ])('adds the new field to the right item, in a list %s', async ([, list]) => {
    const schema = z.array(z.object({ lines: list.transform((all) => all.toReversed()) }))
    expect(await throughJob(schema, [{ lines }])).toEqual([{ lines: labelled }])
  })

  it.for([throughJob, throughReplica])(
    'keeps each field that the schema does not declare with its original item (%#)',
    async (through) => {
      const schema = z
        .object({ isNewestFirst: z.boolean().optional(), lines: z.array(Line) })
        .transform((order) => ({
          isNewestFirst: true,
          lines: order.isNewestFirst ? order.lines : order.lines.toReversed(),
        }))
      expect(await through(schema, { lines })).toEqual({ isNewestFirst: true, lines: lines.toReversed() })
    },
  )
})
