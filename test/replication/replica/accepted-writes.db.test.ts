/** Typical uses of `put` and `update` either have the right result, or throw before anything commits. */

import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast, silentLog } from 'holdfast'
import {
  type Collections,
  createReplica,
  defineCollection,
  observedRemoveSet,
  pnCounter,
  type UpDownCounter,
} from 'holdfast/replica'
import { describe, expect, expectTypeOf, it } from 'vitest'
import { z } from 'zod'
import { type StoreKind, storeKinds } from '#support/stores'
import { openMember } from './http-member.ts'

const members = ['a', 'b']
const newest = { merge: 'last-writer-wins' } as const
const likes = { merge: pnCounter }
const set = observedRemoveSet<string>()
const like = (count: UpDownCounter, writer: string) => pnCounter.add(count, writer, 1)
const total = ({ value = pnCounter.empty }: { value: UpDownCounter | undefined }) =>
  Number(pnCounter.total(value))

async function openBoth<const C extends Collections>(collections: C, kind: StoreKind = 'sqlite') {
  return [
    await openMember(kind, { id: 'a', members, collections }),
    await openMember('sqlite', { id: 'b', members, collections }),
  ] as const
}

describe('a mergeable value', () => {
  it('cannot be written with put, or replaced by the result of an earlier read', async () => {
    const [{ hf, replica }] = await openBoth({ likes, declared: defineCollection(likes) })
    await hf.transaction((tx) => replica.update(tx, 'likes', 'soup', like))
    const { value = pnCounter.empty } = await replica.get('likes', 'soup')
    await hf.transaction(async (tx) => {
      // @ts-expect-error: only `update` changes a value that merges
      await expect(replica.put(tx, 'likes', 'soup', like(value, 'a'))).rejects.toThrow(
        'change it with update()',
      )
      // @ts-expect-error: `defineCollection` does not hide that
      await expect(replica.put(tx, 'declared', 'soup', value)).rejects.toThrow('change it with update()')
      for (const state of [value, pnCounter.empty])
        await expect(replica.update(tx, 'likes', 'soup', (_, writer) => like(state, writer))).rejects.toThrow(
          'must return its argument',
        )
    })
    expect(total(await replica.get('likes', 'soup'))).toBe(1)
  })

  it('cannot be merged with another state inside update, because both may use the same ids for different changes', async () => {
    const [{ hf, replica }] = await openBoth({ cart: { merge: set } })
    await replica.update(hf, 'cart', 'ada', (cart, writer) => set.add(cart, writer, 'soup'))
    await replica.update(hf, 'cart', 'guest', (cart, writer) => set.add(cart, writer, 'tea'))
    const { value: guest = set.empty } = await replica.get('cart', 'guest')
    const changes: ((cart: typeof guest, writer: string) => typeof guest)[] = [
      (cart) => set.merge(cart, guest),
      (cart, writer) => set.merge(set.add(set.empty, writer, 'bread'), cart),
      (cart, writer) => set.merge(set.add(cart, writer, 'salt'), set.add(cart, writer, 'oil')),
      (cart, writer) => set.add(set.merge(cart, guest), writer, 'salt'),
    ]
    for (const change of changes)
      await expect(replica.update(hf, 'cart', 'ada', change)).rejects.toThrow('must return its argument')
    expect(set.elements((await replica.get('cart', 'ada')).value ?? set.empty)).toEqual(['soup'])
  })

  it('keeps the changes of two members that pass the same writer name', async () => {
    const [a, b] = await openBoth({ likes })
    for (const { hf, replica } of [a, b])
      await hf.transaction((tx) => replica.update(tx, 'likes', 'soup', (count) => like(count, 'app')))
    await a.pull(b)
    expect(total(await b.replica.get('likes', 'soup'))).toBe(2)
  })

  it('can shrink, but not grow, if a merge has made it too large', async () => {
    const [a, b] = await openBoth({ allowed: { merge: set } })
    for (const { hf, replica } of [a, b]) {
      const ids = Array.from({ length: 450 }, () => crypto.randomUUID())
      await hf.transaction((tx) =>
        replica.update(tx, 'allowed', 'door', (all, writer) =>
          ids.reduce((sum, id) => set.add(sum, writer, id), all),
        ),
      )
    }
    await a.pull(b)
    await a.hf.transaction(async (tx) => {
      await a.replica.update(tx, 'allowed', 'door', (all, writer) =>
        set.remove(all, writer, set.elements(all)[0] as string),
      )
      await expect(
        a.replica.update(tx, 'allowed', 'door', (all, writer) => set.add(all, writer, 'more')),
      ).rejects.toThrow('the limit is')
    })
    expect(set.elements((await a.replica.get('allowed', 'door')).value ?? set.empty)).toHaveLength(899)
  })
})

describe.each(storeKinds)('update on %s', (kind) => {
  it('keeps a counter small: one entry per process on SQLite, one in total on PostgreSQL, and no extra entry after a rollback', async () => {
    const options = { id: 'a', members, collections: { likes }, maxPayloadBytes: 60 }
    const { hf, url, replica } = await openMember(kind, options)
    for (let start = 0; start < 4; start++) {
      const other = holdfast(url, { log: silentLog })
      const own = createReplica(other, options)
      await other.transaction((tx) => own.update(tx, 'likes', 'soup', like)).finally(() => other.close())
      const rolledBack = hf.transaction((tx) =>
        replica.update(tx, 'likes', 'soup', like).then(() => Promise.reject(new Error('no'))),
      )
      await expect(rolledBack).rejects.toThrow('no')
      await hf.transaction((tx) => replica.update(tx, 'likes', 'soup', like))
    }
    const found = await replica.get('likes', 'soup')
    expect([total(found), found.value?.ups.size, found.versions.length]).toEqual([
      8,
      kind === 'sqlite' ? 5 : 1,
      1,
    ])
    expect(found.context.length).toBeLessThan(70)
  })

  it('applies the update from each branch of a Promise.all, and runs each callback once', async () => {
    const [{ hf, replica }] = await openBoth({ likes, sum: defineCollection<number>(newest) }, kind)
    let calls = 0
    const slowly = async (sum = 0) => (await sleep(2, ++calls)) && sum + 1
    const request = () =>
      hf.transaction((tx) => Promise.all([1, 2, 3].map(() => replica.update(tx, 'sum', 'k', slowly))))
    await Promise.all([request(), request(), request()])
    await hf.transaction((tx) => Promise.all([1, 2, 3].map(() => replica.update(tx, 'likes', 'k', like))))
    expect([(await replica.get('sum', 'k')).value, calls, total(await replica.get('likes', 'k'))]).toEqual([
      9, 9, 3,
    ])
  })

  it('rejects a function that writes its own record, and leaves no row if the error is caught', async () => {
    const [{ hf, replica, query }] = await openBoth({ sum: defineCollection<number>(newest) }, kind)
    const selectAll = `select * from ${kind === 'postgres' ? 'holdfast.' : ''}holdfast_replica_record`
    await hf.transaction(async (tx) => {
      const nested = (key: string) =>
        replica.update(tx, 'sum', 'outer', () => replica.put(tx, 'sum', key, 1).then(() => 2))
      await expect(nested('outer')).rejects.toThrow('cannot write its own record')
      expect(await tx.query(selectAll)).toEqual([])
      await nested('inner')
    })
    expect(await query(selectAll)).toHaveLength(2)
  })
})

describe('update with a schema', () => {
  it('applies a transform only once, and keeps coerced values if the schema has no transform', async () => {
    const dish = z.object({ price: z.number().transform((euros) => euros * 100), sold: z.number() })
    const form = z.object({ count: z.coerce.number(), tags: z.array(z.string()).default([]) })
    const text = defineCollection({ ...newest, schema: z.string().transform((digits) => BigInt(digits)) })
    const [{ hf, replica }] = await openBoth({
      dish: { ...newest, schema: dish },
      form: { ...newest, schema: form },
      text,
    })
    await hf.transaction(async (tx) => {
      await replica.put(tx, 'dish', 'k', { price: 4, sold: 0 })
      for (const sold of [1, 2]) await replica.update(tx, 'dish', 'k', (old) => ({ price: 0, ...old, sold }))
      await replica.put(tx, 'form', 'k', { count: '5' })
      await replica.update(tx, 'form', 'k', (old) => ({ count: (old?.count as number) + 1 }))
      await replica.update(tx, 'text', 'k', (old) => {
        expectTypeOf(old).toEqualTypeOf<string | undefined>()
        return '1'
      })
    })
    expect((await replica.get('dish', 'k')).value).toEqual({ price: 400, sold: 2 })
    expect((await replica.get('form', 'k')).value).toEqual({ count: 6, tags: [] })
  })

  it('throws REPLICA_SIBLINGS if the schema transforms values and a custom merge returns a value that no sibling has', async () => {
    const schema = z.number().transform((euros) => euros * 100)
    const amounts = (versions: readonly { value: number | undefined }[]) =>
      versions.map(({ value }) => value ?? 0)
    const [a, b] = await openBoth({
      highest: defineCollection<number>({ schema, merge: (versions) => Math.max(...amounts(versions)) }),
      sum: defineCollection<number>({
        schema,
        merge: (versions) => amounts(versions).reduce((x, y) => x + y),
      }),
    })
    for (const name of ['highest', 'sum'] as const)
      await Promise.all([a.put(name, 'k', 2), b.put(name, 'k', 3)])
    await a.pull(b)
    const raise = (name: 'highest' | 'sum') =>
      a.hf.transaction((tx) => a.replica.update(tx, name, 'k', (euros = 0) => euros + 1))
    await raise('highest')
    expect((await a.replica.get('highest', 'k')).value).toBe(400)
    await expect(raise('sum')).rejects.toMatchObject({ code: 'REPLICA_SIBLINGS' })
  })
})

it("a client whose write conflicted with another client's can still read and replace its own write at another replica", async () => {
  const [a, b] = await openBoth({ note: { merge: 'multi-value' } })
  const put = ({ hf, replica }: typeof a, value: string, context: string) =>
    hf.transaction((tx) => replica.put(tx, 'note', 'k', value, { context }))
  const { context } = await a.put('note', 'k', 'old')
  await b.pull(a)
  await put(a, 'ann', context)
  const bob = await put(a, 'bob', context)
  await expect(b.replica.get('note', 'k', { atLeast: bob.context })).rejects.toMatchObject({
    code: 'REPLICA_BEHIND',
  })
  await expect(put(b, 'bob again', bob.context)).rejects.toMatchObject({ code: 'REPLICA_BEHIND' })
  await b.pull(a)
  await put(b, 'bob again', bob.context)
  expect((await b.replica.get('note', 'k')).values).toEqual(['ann', 'bob again'])
})

it('a deletion that wins a conflict leaves a tombstone without the value, and logs both sides', async () => {
  const [a, b] = await openBoth({ customer: newest })
  await a.put('customer', 'k', 'old')
  await b.pull(a)
  await a.put('customer', 'k', 'secret')
  await sleep(2) // stamps count milliseconds
  await b.hf.transaction((tx) => b.replica.delete(tx, 'customer', 'k'))
  await b.pull(a)
  for (const { replica, query } of [a, b]) {
    expect(await replica.status()).toMatchObject({ records: 0, tombstones: 1 })
    expect(JSON.stringify(await query('select siblings from holdfast_replica_record'))).not.toContain(
      'secret',
    )
  }
  expect(await b.replica.conflicts()).toMatchObject([
    { sides: [{ value: 'secret' }, { deleted: true }], decision: { kind: 'deleted' } },
  ])
})

it('a misspelled collection is rejected, or logged by the member that receives it', async () => {
  const a = await openMember('sqlite', { id: 'a', members, collections: { order: newest } })
  const b = await openMember('sqlite', { id: 'b', members, collections: { orders: newest } })
  const [{ hf, replica }, name] = [a, 'orders' as 'order']
  for (const call of [
    () => hf.transaction((tx) => replica.put(tx, name, 'k', 1)),
    () => hf.transaction((tx) => replica.update(tx, name, 'k', () => 1)),
    () => hf.transaction((tx) => replica.delete(tx, name, 'k')),
    () => replica.get(name, 'k'),
    () => replica.list(name),
    () => replica.conflicts({ collection: name }),
    async () => replica.changes(name),
  ])
    await expect(call(), String(call)).rejects.toThrow('"orders" is not declared (known: order)')
  await b.put('orders', 'k', 1)
  await b.pull(a)
  expect(a.warnings).toEqual([expect.stringMatching(/has not declared.*"orders"/)])
})

it('a conflict cannot be mistaken for a missing record', async () => {
  const [a, b] = await openBoth({ allergens: { merge: 'multi-value' } })
  await a.put('allergens', 'soup', ['celery'])
  await b.put('allergens', 'soup', ['milk'])
  await a.pull(b)
  const found = [await a.replica.get('allergens', 'soup'), ...(await a.replica.list('allergens')).records]
  expect(found).toHaveLength(2)
  for (const record of found) {
    expect(() => record.value).toThrow('2 concurrent versions')
    expect(JSON.parse(JSON.stringify(record)).values).toEqual([['celery'], ['milk']])
  }
})
