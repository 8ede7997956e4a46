/** What an application needs of replicas: schemas, sets, lists, events and confirmed writes. */

import { Readable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { sql } from 'holdfast'
import {
  type Collections,
  createReplica,
  httpPeer,
  mergeable,
  type PeerLink,
  pnCounter,
} from 'holdfast/replica'
import { memoryBroker } from 'holdfast/testing'
import { describe, expect, it, vi } from 'vitest'
import { z } from 'zod'
import { type StoreKind, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { listen, openMember } from './http-member.ts'

const members = ['office', 'shop']
const newest = { merge: 'last-writer-wins' } as const

async function openBoth<const C extends Collections>(kind: StoreKind, collections: C) {
  return {
    office: await openMember(kind, { id: 'office', members, collections }),
    shop: await openMember(kind, { id: 'shop', members, collections }),
  }
}

describe('schemas', () => {
  it('reject a value that no member could read', async () => {
    const dates = mergeable<Date>({
      kind: 'latest',
      empty: new Date(0),
      merge: (a, b) => (a > b ? a : b),
      decode: (json) => z.date().parse(json),
    })
    const { shop } = await openBoth('sqlite', {
      booking: { ...newest, schema: z.object({ at: z.date() }) },
      seen: { merge: dates },
    })
    await expect(shop.put('booking', '1', { at: new Date() })).rejects.toThrow('z.coerce.date()')
    await expect(
      shop.hf.transaction((tx) => shop.replica.update(tx, 'seen', '1', () => new Date())),
    ).rejects.toThrow('expected date')
    expect((await shop.replica.status()).records).toBe(0)
  })

  it('apply to each read, and keep stripped fields out of the store', async () => {
    const schema = z.object({ at: z.coerce.date(), cents: z.string().transform(BigInt) })
    const { office, shop } = await openBoth('sqlite', {
      booking: { merge: (versions) => versions.at(-1)?.value, schema },
    })
    const at = new Date()
    await office.hf.transaction((tx) => office.replica.put(tx, 'booking', '1', { at, cents: '1' }))
    await shop.put('booking', '1', { at, cents: '5', card: 'secret' })
    await office.pull(shop)
    expect((await office.replica.get('booking', '1')).value).toEqual({ at, cents: 5n })
    expect(await office.replica.conflicts()).toMatchObject([{ decision: { value: { cents: '5' } } }])
    expect(JSON.stringify(await shop.query('select siblings from holdfast_replica_record'))).not.toContain(
      'secret',
    )
  })
})

describe.each(storeKinds)('a replica on %s', (kind) => {
  it('every method throws if the store already belongs to another replica set', async () => {
    const options = { id: 'office', members, collections: { salary: newest } }
    const payroll = await openMember(kind, { ...options, set: 'payroll' })
    const { hf } = payroll
    const menu = createReplica(hf, { ...options, set: 'menu' })
    const rolledBack = hf.transaction(async (tx) => {
      for (const key of ['a', 'b']) await menu.put(tx, 'salary', key, 1)
      throw new Error('no')
    })
    await expect(rolledBack).rejects.toThrow('no')
    const change = await payroll.put('salary', 'ann', 3_000)
    for (const call of [
      () => hf.transaction((tx) => menu.put(tx, 'salary', 'ann', 9_000)),
      () => hf.transaction((tx) => menu.delete(tx, 'salary', 'ann')),
      () => hf.transaction((tx) => menu.get(tx, 'salary', 'ann')),
      () => menu.get('salary', 'ann'),
      () => menu.list('salary'),
      () => menu.conflicts(),
      () => menu.status(),
      () => menu.confirmed(change, { writtenBy: 2 }),
      () => menu.answer({ v: 1, set: 'menu', from: 'shop', ask: 'sums' }),
      () => hf.worker([menu.replication({ peers: { shop: payroll.link } })]).start(),
    ])
      await expect(call(), String(call)).rejects.toThrow('belongs to the set "payroll"')
    expect((await payroll.replica.get('salary', 'ann')).value).toBe(3_000)
  })

  it('list pages through the keys with a prefix, in the order of their code points', async () => {
    const { office, shop } = await openBoth(kind, { order: newest, other: newest })
    const keys = ['A/1', 'a', 'a%', 'a/', 'a/10', 'a/2', 'a/B', 'a/a', 'a/é', 'a/\uffff', 'a/😀', 'a0', 'a_']
    for (const key of [...keys.toReversed(), 'a/3']) await shop.put('order', key, key)
    await shop.put('other', 'a/4', 0)
    await shop.hf.transaction((tx) => shop.replica.delete(tx, 'order', 'a/3'))
    await office.pull(shop)
    for (const prefix of ['', 'a/', 'a%', 'a_', 'b']) {
      const values = []
      let after: string | undefined
      do {
        const { records, next } = await office.replica.list('order', { prefix, after, limit: 3 })
        expect(records.length).toBeLessThanOrEqual(3)
        values.push(...records.map(({ value }) => value))
        after = next
      } while (after !== undefined)
      expect(values).toEqual(keys.filter((key) => key.startsWith(prefix)))
    }
    await office.hf.transaction(async (tx) => {
      for (let n = 100; n < 180; n++) await office.replica.put(tx, 'order', `b${n}`, 'x'.repeat(60_000))
      expect((await office.replica.list(tx, 'order', { prefix: 'b' })).next).toBe('b169') // 4 MiB
    })
  })

  it('a consumer gets one event for each local, pulled, confirmed or broker-delivered change', async () => {
    const { office, shop } = await openBoth(kind, { order: { ...newest, changes: true }, quiet: newest })
    expect(() => office.replica.changes('quiet')).toThrow('changes: true')
    await office.query('create table seen (event text)')
    const consumer = office.replica.changes('order').consumer('report', {
      changed: (tx, { key, deleted }) => tx.execute(sql`insert into seen values (${`${key} ${deleted}`})`),
    })
    const rolledBack = office.hf.transaction(async (tx) => {
      await office.replica.put(tx, 'order', 'never', 1)
      throw new Error('no')
    })
    await expect(rolledBack).rejects.toThrow('no')
    await office.put('order', 'local', 1)
    await shop.put('order', 'pulled', 1)
    await Promise.all([office.pull(shop), office.pull(shop)])
    await shop.hf.transaction((tx) => shop.replica.delete(tx, 'order', 'pulled'))
    await office.pull(shop)
    shop.replica.replication({ peers: { office: office.link } })
    await shop.replica.confirmed(await shop.put('order', 'confirmed', 1), {
      writtenBy: 2,
      timeoutMs: 120_000,
    })
    const broker = memoryBroker()
    for (const { hf, replica } of [office, shop])
      await hf.worker([replica.replication({ broker: () => broker })]).start()
    const { context } = await shop.put('order', 'broker', 1)
    await office.replica.get('order', 'broker', { atLeast: context, waitTimeoutMs: 120_000 })
    await office.hf.worker([consumer]).drain()
    expect((await office.query('select event from seen order by 1')).map(({ event }) => event)).toEqual([
      'broker false',
      'confirmed false',
      'local false',
      'pulled false',
      'pulled true',
    ])
  })
})

it('a sender that is not a member is rejected with an explanation', async () => {
  const { office } = await openBoth('sqlite', { order: newest })
  const asked = office.link.ask({ v: 1, set: 'default', from: 'rival', ask: 'sums' }, new AbortController())
  await expect(asked).rejects.toThrow(/HTTP 400.*rival.* is not a member/)
  expect((await office.replica.staleness()).peers).toMatchObject([{ replica: 'shop' }])
})

it('replica.confirmed() works without a pull, retries a failed request, and ignores a response from the wrong member', async () => {
  const options = { members: [...members, 'kiosk'], collections: { order: newest } }
  const office = await openMember('sqlite', { id: 'office', ...options })
  const shop = await openMember('sqlite', { id: 'shop', ...options })
  const ask = vi.fn(office.link.ask).mockRejectedValueOnce(new Error('offline'))
  shop.replica.replication({ peers: { office: { ask }, kiosk: office.link } })
  const change = await shop.put('order', '1', 'soup')
  expect(await shop.replica.confirmed(change, { writtenBy: 2, timeoutMs: 30_000 })).toEqual(members)
  expect((await office.replica.get('order', '1')).value).toBe('soup')
  await expect(shop.replica.confirmed(change, { writtenBy: 3, timeoutMs: 300 })).rejects.toMatchObject({
    code: 'REPLICA_NOT_CONFIRMED',
  })
})

it('a clock that runs ahead delays only last-writer-wins collections', async () => {
  const { office, shop } = await openBoth('sqlite', {
    price: newest,
    sold: { merge: pnCounter },
    cart: { merge: 'multi-value' },
    offer: { merge: () => 1 },
  })
  {
    using _ahead = vi.spyOn(Date, 'now').mockReturnValue(Date.now() + 3_600_000)
    for (const name of ['price', 'cart', 'offer'] as const) await shop.put(name, 'k', 1)
    await shop.hf.transaction((tx) =>
      shop.replica.update(tx, 'sold', 'k', (sold, writer) => pnCounter.add(sold, writer, 1)),
    )
  }
  await office.pull(shop)
  for (const name of ['price', 'sold', 'cart', 'offer'] as const)
    expect((await office.replica.get(name, 'k')).exists, name).toBe(name !== 'price')
  expect((await office.replica.staleness()).staleMs).toBeNull()
})

it('httpPeer does not follow redirects, and limits the size of a response', async () => {
  const ask = (url: string) =>
    httpPeer({ url }).ask({ v: 1, set: 'default', from: 'a', ask: 'sums' }, new AbortController())
  const location = await listen((_, response) => response.end('{}'))
  await expect(
    ask(await listen((_, response) => response.writeHead(307, { location }).end())),
  ).rejects.toThrow('HTTP 307')
  const chunks = Array(300).fill(Buffer.alloc(1_000_000, ' '))
  await expect(ask(await listen((_, response) => Readable.from(chunks).pipe(response)))).rejects.toThrow(
    'more than 67108864 bytes',
  )
})

describe('a pull', () => {
  it.each(['is slow', 'breaks after each page'])(
    'eventually fetches every record even if some records keep changing and the link %s',
    async (fault) => {
      const { office, shop } = await openBoth('sqlite', { order: newest, sensor: newest })
      const write = (name: 'order' | 'sensor', count: number) =>
        shop.hf.transaction(async (tx) => {
          for (let n = 0; n < count; n++) await shop.replica.put(tx, name, `${n}`, 'x'.repeat(4_000))
        })
      await write('order', 20)
      let pages = 0
      const link: PeerLink = {
        async ask(question, options) {
          if (question.ask === 'sums') await write('sensor', 40)
          if (fault === 'is slow') await sleep(300)
          else if (question.ask === 'states' && ++pages % 2 === 0) throw new Error('broken')
          return shop.link.ask(question, options)
        },
      }
      await office.start({ id: 'shop', link }, { pullIntervalMs: 5, pullTimeoutMs: 1_200 })
      const arrived = () => office.query("select 1 from holdfast_replica_record where collection = 'order'")
      await until(async () => (await arrived()).length === 20, { deadlineMs: 60_000 })
    },
  )

  it('merges the rest of a page while the application has locked one record', async () => {
    const { office, shop } = await openBoth('postgres', { cart: { merge: 'multi-value' } })
    for (const key of ['free', 'locked']) await shop.put('cart', key, 1)
    await office.pull(shop)
    for (const key of ['free', 'locked']) await shop.replica.update(shop.hf, 'cart', key, () => 2)
    let isLocked = false
    const locking = office.hf.transaction(async (tx) => {
      await office.replica.update(tx, 'cart', 'locked', () => 3)
      isLocked = true
      await until(async () => (await office.replica.get(tx, 'cart', 'free')).value === 2)
    })
    await until(() => isLocked)
    await Promise.all([locking, office.pull(shop)])
    expect((await office.replica.get('cart', 'locked')).values).toEqual([3, 2])
  })
})
