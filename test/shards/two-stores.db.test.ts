/** The main rules of `createShards`. tenants.e2e.test.ts has the others. */
import { holdfast, silentLog } from 'holdfast'
import { createIdGenerator, feistel } from 'holdfast/id'
import { createShards } from 'holdfast/shards'
import { expect, it, onTestFinished } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { createLocks } from '../../src/api/locks.ts'

async function database(): Promise<string> {
  const fresh = await freshHoldfast('postgres')
  onTestFinished(async () => fresh[Symbol.asyncDispose]())
  return fresh.url
}

/** Opens the stores as a new process would. Its map assigns every key to `store`. */
function open(a: string, b: string, store: 'a' | 'b') {
  const stores = { a: holdfast(a, { log: silentLog }), b: holdfast(b, { log: silentLog }) }
  const shards = createShards({ stores, home: 'a', storeOf: () => store }, (hf, name) => {
    const job = hf.job('name', () => name)
    return { job, work: [job] }
  })
  onTestFinished(() => shards.close())
  return shards
}

it('rejects a map that assigns a known key to another store', async () => {
  const [a, b] = [await database(), await database()]
  await open(a, b, 'a').of('key')
  await expect(open(a, b, 'b').of('key')).rejects.toMatchObject({ code: 'SHARD_MISMATCH' })
})

it('runs the work of one store although the other has failed', async () => {
  const [a, b, recreated] = [await database(), await database(), await database()]
  await open(a, b, 'b').of('other key')
  const shards = open(a, recreated, 'a')
  await shards.worker().start()
  await expect(open(a, recreated, 'b').of('other key')).rejects.toMatchObject({ code: 'SHARD_MISMATCH' })
  expect(await (await shards.of('key')).job.run(undefined)).toBe('a')
})

it.each([0, { leased: {} }])('never issues an id in two stores, with the instance %j', async (instance) => {
  await using eu = await freshHoldfast('sqlite')
  await using us = await freshHoldfast('sqlite')
  const shards = createShards(
    { stores: { eu: eu.hf, us: us.hf }, home: 'eu', storeOf: (key) => key },
    (hf) => ({
      ids: createIdGenerator(hf, { instance, permutation: feistel({ key: 7n }) }),
      work: [],
    }),
  )
  const issued = new Set<bigint>()
  for (const { ids } of await shards.all()) {
    for (let i = 0; i < 50; i++) issued.add(await ids.next())
    await ids.close()
  }
  expect(issued.size).toBe(100)
})

it.each([createIdGenerator, createLocks])(
  'rejects a store that has its own %o, unless it is the home',
  async (create) => {
    await using eu = await freshHoldfast('sqlite')
    await using us = await freshHoldfast('sqlite')
    await using own = create(us.hf)
    const join = (home: 'eu' | 'us') =>
      createShards({ stores: { eu: eu.hf, us: us.hf }, home, storeOf: (key) => key }, () => ({
        own,
        work: [],
      })).all()
    await expect(async () => join('eu')).rejects.toThrow('create them in define')
    expect(await join('us')).toHaveLength(2)
  },
)

it('logs no warning after a store was closed in which a saga has run a step, as after a move', async () => {
  const warnings: string[] = []
  const warn = (text: string) => void warnings.push(text)
  await using here = await freshHoldfast('sqlite', { log: { ...silentLog, warn, error: warn } })
  await using there = await freshHoldfast('sqlite')
  const transfer = here.hf.saga('transfer', (s) => s.transaction('credit', () => 'done', { on: there.hf }))
  const started = await transfer.start(here.hf)
  await here.hf.worker([transfer]).drain()
  expect(await started.result()).toBe('done')

  await there.hf.close()
  await here.hf.worker([transfer]).drain()
  expect(warnings).toEqual([])
})
