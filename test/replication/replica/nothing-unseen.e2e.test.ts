/** A write replaces only what its writer has seen, and a member reports the problems that it cannot resolve. */

import { holdfast, silentLog } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { createReplica, type MergeFunction, mergeable, pnCounter } from 'holdfast/replica'
import { memoryBroker } from 'holdfast/testing'
import { describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { until } from '#support/wait'
import { openMember } from './http-member.ts'

const members = ['office', 'shop']
const collections = { allergens: { merge: 'multi-value' }, price: { merge: 'last-writer-wins' } } as const
const open = (id: string) => openMember('sqlite', { id, members, collections })

describe('a collection with the multi-value merge policy', () => {
  it('put and delete of an existing record need a context', async () => {
    const [office, shop] = [await open('office'), await open('shop')]
    const { hf, replica } = shop
    await replica.put(hf, 'allergens', 'soup', ['celery'])
    const { context } = await replica.get('allergens', 'soup')
    await shop.pull(office)
    await office.replica.update(office.hf, 'allergens', 'soup', () => ['celery', 'nuts'])
    await shop.pull(office)

    const refusal = { code: 'REPLICA_STALE_CONTEXT', message: expect.stringContaining('update()') }
    await expect(replica.put(hf, 'allergens', 'soup', ['celery', 'milk'])).rejects.toMatchObject(refusal)
    await expect(replica.delete(hf, 'allergens', 'soup')).rejects.toMatchObject(refusal)
    await replica.put(hf, 'allergens', 'soup', ['celery', 'milk'], { context })
    const both = await replica.get('allergens', 'soup')
    expect(both.values.flat().sort()).toEqual(['celery', 'celery', 'milk', 'nuts'])

    await replica.delete(hf, 'allergens', 'soup', { context: both.context })
    expect(await replica.delete(hf, 'allergens', 'soup')).toBeUndefined()
    await replica.put(hf, 'allergens', 'soup', ['new'])
  })

  it('a context stays short and current, however many processes have written the record', async () => {
    const { url, replica: reader } = await open('shop')
    const contexts: string[] = []
    for (let n = 0; n < 5; n++) {
      const hf = holdfast(url)
      const replica = createReplica(hf, { id: 'shop', members, collections })
      const options = { context: contexts.at(-1) ?? '', onStale: 'refuse' } as const
      contexts.push((await replica.put(hf, 'allergens', 'soup', [n], options)).context)
      await hf.close()
    }
    const { value, context } = await reader.get('allergens', 'soup')
    expect([value, context.length]).toEqual([[4], contexts[0]?.length])
  })
})

describe('with a broker', () => {
  it('a member reports the state waiting and a warning until its first exchange', async () => {
    const [office, shop] = [await open('office'), await open('shop')]
    const replication = shop.replica.replication({ broker: () => memoryBroker(), pullIntervalMs: 1_000 })
    const worker = shop.hf.worker([replication])
    await worker.start()
    const warnings = async () => (await createAdmin(shop.hf).overview()).warnings.map(({ kind }) => kind)
    await until(() => worker.health().lastError?.includes('peers'))
    expect([worker.health().state, await warnings()]).toEqual(['waiting', ['replica']])
    await office.start(shop, { pullIntervalMs: 200 })
    await until(async () => worker.health().state === 'working' && (await warnings()).length === 0)
  })

  it.each(['fails', 'hangs'])('a member starts and exchanges while the connection %s', async (fault) => {
    const [office, shop] = [await open('office'), await open('shop')]
    let connect = () => {}
    let isAway = true
    const connected = new Promise<void>((resolve) => {
      connect = resolve
    })
    async function broker() {
      if (fault === 'hangs') await connected
      if (isAway) throw new Error('connection refused')
      return memoryBroker()
    }
    const { worker } = await shop.start(office, { broker, pullIntervalMs: 200 })
    await shop.put('price', 'soup', 450)
    await until(async () => (await office.replica.get('price', 'soup')).exists)
    expect(worker.health().state).toBe('waiting')
    isAway = false
    connect()
    await until(async () => (await shop.replica.status()).outbox.backlog === 0)
    await until(() => worker.health().state === 'working')
  })

  it('a member starts while its broker does not respond', { timeout: 30_000 }, async () => {
    const [office, shop] = [await open('office'), await open('shop')]
    const away = () => Promise.reject(new Error('connection refused'))
    const broker = () => Object.assign(memoryBroker(), { partitionsOf: away, publish: away, subscribe: away })
    const { worker } = await shop.start(office, { broker })
    await shop.put('price', 'soup', 450)
    expect(worker.health().state).toBe('waiting')
  })
})

describe('an unreadable record', () => {
  const replace = { onUnreadable: 'replace' } as const
  const remedy = {
    code: 'PAYLOAD_INVALID',
    message: expect.stringMatching(/deploy .*onUnreadable: 'replace'/),
  }
  const withPolicy = <const C extends { merge: unknown }>(id: string, likes: C) =>
    openMember('sqlite', { id, members, collections: { likes: likes as C & { merge: never } } })

  it('is replaced only on request, and keeps its readable counter values', async () => {
    const office = await withPolicy('office', { merge: 'last-writer-wins' })
    const { hf, replica, pull } = await openMember('sqlite', {
      id: 'shop',
      members,
      collections: { likes: { merge: pnCounter } },
    })
    const like = (key: string, options = {}) =>
      replica.update(hf, 'likes', key, (likes, writer) => pnCounter.add(likes, writer, 1), options)
    const total = async (key: string) => pnCounter.total((await replica.get('likes', key)).value as never)
    await like('both')
    for (const key of ['both', 'plain']) await office.put('likes', key, 5)
    await pull(office)

    await expect(total('plain')).rejects.toMatchObject(remedy)
    await expect(like('plain')).rejects.toMatchObject(remedy)
    for (const key of ['both', 'plain', 'plain']) await like(key, replace)
    expect([await total('both'), await total('plain')]).toEqual([2n, 2n])
  })

  const first: MergeFunction<unknown> = ([version]) => version?.value
  const decode = (json: unknown) => z.number().parse(json)
  it.each([
    [{ merge: 'last-writer-wins', schema: z.number() }, undefined],
    [{ merge: 'multi-value', schema: z.number() }, undefined],
    [{ merge: first, schema: z.number() }, undefined],
    [{ merge: mergeable<number>({ kind: 'highest', empty: 0, merge: Math.max, decode }) }, 0],
  ])(
    'is passed to the update callback as missing when it is replaced, under each merge policy (%#)',
    async (likes, missing) => {
      const before = await withPolicy('shop', { merge: 'last-writer-wins' })
      await before.put('likes', 'soup', 'five')
      const hf = holdfast(before.url, { log: silentLog })
      onTestFinished(() => hf.close())
      const replica = createReplica(hf, {
        id: 'shop',
        members,
        collections: { likes: likes as { merge: 'multi-value' } },
      })
      const seen: unknown[] = []
      const update = (options = {}) =>
        replica.update(hf, 'likes', 'soup', (value) => seen.push(value), options)
      await expect(update()).rejects.toMatchObject(remedy)
      await update(replace)
      await update(replace)
      expect(seen).toEqual([missing, 1])
    },
  )
})
