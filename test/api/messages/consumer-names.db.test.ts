/** A consumer's name and its topic may contain any character. */
import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { createAdmin } from '../../../src/api/entries/admin.ts'
import { freshShop, Order, record } from './shop.ts'

/**
 * Pairs of consumer name and topic. If they were simply joined with a slash, several would collide with each
 * other, or with another consumer's `/members` lease scope.
 */
const CONSUMERS = [
  ['billing', 'shop/orders'],
  ['billing/shop', 'orders'],
  ['billing%2Fshop', 'orders'],
  ['orders/billing', 'shop'],
  ['mail', 'members'],
  ['crm', 'orders'],
  ['sync', 'orders/members'],
] as const

describe.each(inThisRun(storeKinds))('consumers with similar names on %s', (kind) => {
  async function open() {
    const { hf, effects } = await freshShop(kind)
    const topics = new Map(
      CONSUMERS.map(([, topic]) => [
        topic,
        hf.topic(topic, { events: { placed: Order }, key: ({ id }) => id }),
      ]),
    )
    const consumers = CONSUMERS.flatMap(
      ([name, topic]) => topics.get(topic)?.consumer(name, { placed: (tx) => record(tx, name) }) ?? [],
    )
    async function publish(count: number): Promise<void> {
      await hf.transaction(async (tx) => {
        for (const topic of topics.values())
          for (let n = 0; n < count; n++) await topic.publish(tx, 'placed', { id: `k${n}`, n })
      })
    }
    return { hf, effects, consumers, publish, admin: createAdmin(hf) }
  }

  it('each receive all events of their topic, and are listed separately', async () => {
    const { hf, effects, consumers, publish, admin } = await open()
    await hf.worker(consumers).start()
    const listed = (await admin.workers())?.map(({ name, topic, processes }) => [name, topic, processes])
    expect(listed?.sort()).toEqual(CONSUMERS.map((one) => [...one, 1]).sort())
    await publish(10)
    await until(async () => (await effects()).length === 10 * CONSUMERS.length)
    expect((await admin.overview()).warnings).toEqual([])
  })

  it('are paused separately by name, and each has its own count of waiting events', async () => {
    const { hf, effects, consumers, publish, admin } = await open()
    await hf.worker(consumers).drain()
    const paused = ['billing', 'mail', 'billing%2Fshop']
    for (const name of paused)
      expect(
        (await admin.run({ action: 'workers.pause', filter: { name } }, { actor: 'ann' })).ids,
      ).toHaveLength(1)
    await publish(1)
    await hf.worker(consumers).drain()
    expect((await effects()).sort()).toEqual(['billing/shop', 'crm', 'orders/billing', 'sync'])
    const kinds = (await admin.kinds()) ?? []
    expect(
      kinds
        .filter(({ counts }) => counts.queued)
        .map(({ name }) => name)
        .sort(),
    ).toEqual(paused.toSorted())
    expect((await admin.overview()).warnings).toEqual([])
  })
})
