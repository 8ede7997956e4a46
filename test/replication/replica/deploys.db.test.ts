/** The office has deployed new code, and the shop still runs last week's. */
import { type CollectionOptions, createReplica, handlePeerRequest } from 'holdfast/replica'
import * as v from 'valibot'
import { expect, it } from 'vitest'
import { z } from 'zod'
import type { Foreign } from '#support/foreign'
import { inThisRun, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { openMember } from './http-member.ts'

const members = ['office', 'shop']
const Dish = z.object({ name: z.string() })
const Guest = z.object({
  visits: z.number(),
  home: z.object({ city: z.string() }),
  ordered: z.array(Dish),
  served: z.array(Dish),
})
const [soup, tea] = [
  { name: 'soup', note: 'hot' },
  { name: 'tea', note: 'green' },
]
const ada = {
  visits: 0,
  allergy: ['nuts'],
  home: { city: 'Porto', floor: 2 },
  ordered: [soup, tea],
  served: [],
}
const visit = (guest: Foreign) => ({ ...guest, visits: guest.visits + 1 })

async function openBoth(schema: Foreign = Guest, merge: CollectionOptions['merge'] = 'last-writer-wins') {
  const office = await openMember('sqlite', { id: 'office', members, collections: { guest: { merge } } })
  const shop = await openMember('sqlite', { id: 'shop', members, collections: { guest: { merge, schema } } })
  for (const key of ['ada', 'bob']) await office.put('guest', key, ada)
  await shop.pull(office)
  /** Updates the record at the shop, and returns what the office then reads. */
  async function update(change: (guest: Foreign) => unknown): Promise<unknown> {
    await shop.replica.update(shop.hf, 'guest', 'ada', change)
    await shop.pull(office)
    return (await office.replica.get('guest', 'ada')).value
  }
  return { office, shop, update }
}

it.for<[string, unknown]>([
  ['z.object', Guest],
  ['a frozen output', Guest.readonly()],
  ['a transform', Guest.extend({ visits: z.number().transform((visits) => visits * 2) })],
  ['a random default', Guest.extend({ id: z.string().default(() => crypto.randomUUID()) })],
  ['v.object', v.object({ visits: v.number() })],
])(
  "an update keeps the fields that the replica's older schema does not declare, with %s",
  async ([, schema]) => {
    const { shop, update } = await openBoth(schema)
    const updated = await update((guest) => ({ ...visit(guest), password: 'undeclared' }))
    expect(updated).toMatchObject({ ...ada, visits: 1 })
    expect(updated).not.toHaveProperty('password')
    expect((await shop.replica.get('guest', 'ada')).value).not.toHaveProperty('allergy')
    expect(shop.warnings).toEqual([])
  },
)

it.for<[string, (guest: Foreign) => unknown, object]>([
  ['clones the value', (guest) => structuredClone(guest), {}],
  [
    'reverses a list',
    (guest) => ({ ...guest, ordered: guest.ordered.toReversed() }),
    { ordered: [tea, soup] },
  ],
  [
    'moves an item to another list',
    (guest) => ({ ...guest, served: [{ ...guest.ordered.shift(), name: 'stew' }] }),
    { ordered: [tea], served: [{ ...soup, name: 'stew' }] },
  ],
  [
    'adds an item with an undeclared field',
    (guest) => ({ ...guest, ordered: [{ name: 'pie', note: 'undeclared' }, ...guest.ordered] }),
    { ordered: [{ name: 'pie' }, soup, tea] },
  ],
  ['overwrites an unknown field', (guest) => ({ ...guest, allergy: 'undeclared' }), {}],
  [
    'builds a new object',
    (guest) => ({ ...guest, home: { city: 'Graz' } }),
    { home: { city: 'Graz', floor: 2 } },
  ],
  [
    'rebuilds the items',
    (guest) => ({ ...guest, ordered: guest.ordered.map(({ name }: Foreign) => ({ name })) }),
    {},
  ],
  [
    'removes one item and changes another',
    (guest) => ({ ...guest, ordered: [{ ...guest.ordered[1], name: 'chai' }] }),
    { ordered: [{ ...tea, name: 'chai' }] },
  ],
  [
    'overwrites an unknown field of an item',
    (guest) => ({ ...guest, ordered: [{ ...guest.ordered[0], note: 'cold' }] }),
    { ordered: [soup] },
  ],
])(
  'fields that the schema does not declare stay with their object if the update callback %s',
  async ([, change, changed]) => {
    const { shop, update } = await openBoth()
    expect(await update(change)).toEqual({ ...ada, ...changed })
    expect(shop.warnings).toEqual([])
  },
)

it('keeps unknown fields with their items if the schema sorts a list', async () => {
  const ordered = z.array(Dish).transform((dishes) => dishes.toSorted((a, b) => b.name.localeCompare(a.name)))
  const { update } = await openBoth(Guest.extend({ ordered }))
  expect(await update(visit)).toEqual({ ...ada, visits: 1, ordered: [tea, soup] })
})

it('keeps unknown fields with their items if the schema both normalizes and sorts a list', async () => {
  const ordered = z
    .array(Dish.extend({ name: z.string().toUpperCase() }))
    .transform((dishes) => dishes.toSorted((a, b) => b.name.localeCompare(a.name)))
  const { update } = await openBoth(Guest.extend({ ordered }))
  expect(await update(visit)).toEqual({
    ...ada,
    visits: 1,
    ordered: [
      { ...tea, name: 'TEA' },
      { ...soup, name: 'SOUP' },
    ],
  })
})

const Initials = z.array(Dish.extend({ name: z.string().transform((name) => name.slice(0, 1)) }))

it('keeps unknown fields by position if the schema changes all values of a list, but not its order', async () => {
  const { shop, update } = await openBoth(Guest.extend({ ordered: Initials }))
  expect(await update(visit)).toEqual({
    ...ada,
    visits: 1,
    ordered: [
      { ...soup, name: 's' },
      { ...tea, name: 't' },
    ],
  })
  expect(shop.warnings).toEqual([])
})

it('throws instead of guessing if the schema both changes all values of a list and sorts it', async () => {
  const ordered = Initials.transform((dishes) => dishes.toSorted((a, b) => b.name.localeCompare(a.name)))
  const { update } = await openBoth(Guest.extend({ ordered }))
  await expect(update(visit)).rejects.toThrow('cannot keep the fields "note"')
})

it('warns if the schema filters out an item with unknown fields', async () => {
  const ordered = z.array(Dish).transform((dishes) => dishes.filter(({ name }) => name !== 'tea'))
  const { shop, update } = await openBoth(Guest.extend({ ordered }))
  await update(visit)
  expect(shop.warnings).toEqual([expect.stringContaining('"fields":["note"]')])
})

const pie = { name: 'pie' }

it.for<[string, (guest: Foreign) => unknown, object]>([
  ['changes a field', (guest) => ({ ...visit(guest), password: 'undeclared' }), { visits: 1 }],
  [
    'adds an item',
    (guest) => ({ ...guest, ordered: [pie, ...guest.ordered] }),
    { ordered: [pie, soup, tea] },
  ],
  ['removes an item', (guest) => ({ ...guest, ordered: guest.ordered.slice(1) }), { ordered: [tea] }],
])('a put keeps unknown fields if it %s', async ([, change, changed]) => {
  const { office, shop } = await openBoth()
  const { value, context } = await shop.replica.get('guest', 'ada')
  await shop.replica.put(shop.hf, 'guest', 'ada', change(value) as never, { context })
  await shop.pull(office)
  expect((await office.replica.get('guest', 'ada')).value).toEqual({ ...ada, ...changed })
  expect(shop.warnings).toEqual([])
})

it.for<[string, object, string]>([
  ['fields', { visits: 0, home: { city: 'Graz' }, ordered: [], served: [] }, '"allergy", "floor"'],
  ['the fields of an equal item', { ordered: [{ name: 'soup' }] }, '"allergy", "note"'],
])('a put without a context does not inherit %s unless it is told to', async ([, next, names]) => {
  const { office, shop } = await openBoth(Guest.partial())
  await expect(shop.put('guest', 'ada', next)).rejects.toMatchObject({
    code: 'CONFIG_INVALID',
    message: expect.stringMatching(`has the fields ${names},.*onUnknownFields: 'keep'.*'drop'`),
  })
  await shop.pull(office)
  expect((await office.replica.get('guest', 'ada')).value).toEqual(ada)
  await shop.replica.put(shop.hf, 'guest', 'ada', next as never, { onUnknownFields: 'drop' })
  await shop.pull(office)
  expect((await office.replica.get('guest', 'ada')).value).toEqual(next)
})

it('a put removes a declared field, together with the unknown fields inside it', async () => {
  const { office, shop } = await openBoth(Guest.partial())
  await shop.replica.put(shop.hf, 'guest', 'ada', { visits: 1 } as never, { onUnknownFields: 'keep' })
  await shop.pull(office)
  expect((await office.replica.get('guest', 'ada')).value).toEqual({ visits: 1, allergy: ['nuts'] })
})

it.for(['put', 'update'])('%s only drops the unknown fields of a changed item on request', async (method) => {
  const { office, shop } = await openBoth()
  const value: Foreign = { visits: 1, home: { city: 'Graz' }, ordered: [pie], served: [] }
  const write = (options?: { onUnknownFields: 'drop' }) =>
    method === 'put'
      ? shop.replica.put(shop.hf, 'guest', 'ada', value as never, options)
      : shop.replica.update(shop.hf, 'guest', 'ada', () => value as never, options)
  await expect(write()).rejects.toMatchObject({ code: 'CONFIG_INVALID', outcome: 'not-applied' })
  await shop.pull(office)
  expect((await office.replica.get('guest', 'ada')).value).toEqual(ada)
  await write({ onUnknownFields: 'drop' })
  await shop.pull(office)
  expect((await office.replica.get('guest', 'ada')).value).toEqual(value)
})

it('an update over merged siblings keeps unknown fields, and throws if they disagree', async () => {
  const { office, shop, update } = await openBoth(Guest, ([first]) => ({ ...first?.value, visits: 7 }))
  await office.replica.update(office.hf, 'guest', 'ada', visit)
  await update(visit)
  expect(await update(visit)).toEqual({ ...ada, visits: 8 })
  await office.replica.update(office.hf, 'guest', 'ada', (guest: Foreign) => ({
    ...guest,
    allergy: ['milk'],
  }))
  await update(visit)
  await expect(update(visit)).rejects.toThrow('cannot keep the fields "allergy"')
  expect(shop.warnings).toEqual([])
})

it('a write without a context cannot bypass a merge function', async () => {
  const { shop } = await openBoth(Guest, ([first]) => first?.value)
  const refused = { code: 'REPLICA_STALE_CONTEXT' }
  await expect(shop.put('guest', 'ada', visit(ada))).rejects.toMatchObject(refused)
  await expect(shop.replica.delete(shop.hf, 'guest' as never, 'ada')).rejects.toMatchObject(refused)
  await shop.put('guest', 'new', ada)
  expect((await shop.replica.list('guest')).records).toMatchObject(Array(3).fill({ value: { visits: 0 } }))
})

it('keeps the unknown fields of the last writer, if the siblings differ only in them', async () => {
  const { office, shop, update } = await openBoth()
  await office.put('guest', 'ada', { ...ada, allergy: ['milk'] })
  await update((guest) => guest)
  expect(await update(visit)).toEqual({ ...ada, visits: 1 })
  expect(shop.warnings).toEqual([])
})

it.for(inThisRun(storeKinds))(
  'publishes the records that arrived on %s before their collection was declared',
  async (kind) => {
    const newest = { merge: 'last-writer-wins' } as const
    const office = await openMember('sqlite', { id: 'office', members, collections: { refund: newest } })
    const shop = await openMember(kind, { id: 'shop', members, collections: { order: newest } })
    const keys = Array.from({ length: 120 }, (_, n) => `refund-${n}`)
    await office.hf.transaction((tx) =>
      Promise.all(keys.map((key) => office.replica.put(tx, 'refund', key, 500))),
    )
    await shop.pull(office)

    const deployed = createReplica(shop.hf, {
      id: 'shop',
      members,
      collections: { refund: { ...newest, changes: true } },
    })
    const booked: string[] = []
    const books = deployed
      .changes('refund')
      .consumer('books', { changed: (_tx, { key }) => void booked.push(key) })
    const worker = shop.hf.worker([deployed.replication({ peers: { office: office.link } }), books])
    await worker.start()
    await until(() => booked.length >= keys.length)
    await worker.stop()
    expect(booked.toSorted()).toEqual(keys.toSorted())
  },
)

it('logs why it responds to a peer with status 503', async () => {
  const { office, shop } = await openBoth()
  expect(await handlePeerRequest(office.replica, '{}')).toMatchObject({ status: 400 })
  expect(office.warnings).toEqual([])
  await office.hf.close()
  const { replication } = await shop.start(office)
  await expect(replication.pull('office')).rejects.toThrow('could not exchange')
  expect(office.warnings[0]).toMatch(/could not respond.*STORE_CLOSED/)
})
