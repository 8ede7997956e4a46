import { randomUUID } from 'node:crypto'
import { Etcd3 } from 'etcd3'
import { etcdLocks } from 'holdfast/etcd'
import { redisLocks } from 'holdfast/redis'
import { zookeeperLocks } from 'holdfast/zookeeper'
import { Redis } from 'ioredis'
import zookeeper from 'node-zookeeper-client'
import { describe, expect, it, onTestFinished } from 'vitest'
import { locksOn } from '#support/on-store'
import { describeWith, etcdServer, redisServer, zookeeperServer } from '#support/servers'
import { freshStore } from '#support/stores'
import type { LockEngine } from '../../../src/concurrency/lock/engine.ts'
import { storeLocks } from '../../../src/concurrency/lock/store/store-engine.ts'
import { request } from './stored-lock.ts'

it.each([1, 10])('requests, renews and releases locks while transactions fill a pool of %i', async (max) => {
  await using opened = await freshStore('postgres', { pool: { max } })
  const engine = storeLocks(opened.store)
  const work = (name: string) =>
    opened.store.transaction(
      async (tx) => {
        await tx.query('select 1')
        const mine = request(name)
        const { kind } = await engine.enqueue(mine, { wait: true })
        return [kind, (await engine.renew(mine)) !== undefined, await engine.release(mine)]
      },
      { timeoutMs: 15_000 },
    )
  const results = await Promise.all(Array.from({ length: 12 }, (_, i) => work(`order/${i}`)))
  expect(results).toEqual(Array(12).fill(['held', true, true]))
})

function itDoesNotLeakRefusals(open: () => Promise<LockEngine>): void {
  it('a failed tryAcquire does not leak its holder in a Map or Set', async () => {
    const [engine, name] = [await open(), randomUUID()]
    await using locks = locksOn(engine, { owner: 'refused' })
    for (let i = 0; i < 2; i++) await engine.enqueue(request(name), { wait: true })
    const touched = await collectionsChangedBy(async () =>
      expect(await locks.tryAcquire(name)).toBeUndefined(),
    )
    const keys = touched.flatMap((collection) => [...collection.keys()])
    expect(keys.filter((key) => typeof key === 'string' && key.startsWith('refused:'))).toEqual([])
  })
}

describe('locks in the store', () =>
  itDoesNotLeakRefusals(async () => {
    const opened = await freshStore('sqlite')
    onTestFinished(async () => opened[Symbol.asyncDispose]())
    return storeLocks(opened.store)
  }))

describeWith(await redisServer(), 'Redis', (url) =>
  itDoesNotLeakRefusals(async () => {
    const client = new Redis(url)
    onTestFinished(() => client.disconnect())
    return redisLocks(client, { prefix: randomUUID() })
  }),
)

describeWith(await etcdServer(), 'etcd', (hosts) =>
  itDoesNotLeakRefusals(async () => {
    const client = new Etcd3({ hosts })
    onTestFinished(() => client.close())
    return etcdLocks(client, { prefix: `${randomUUID()}/` })
  }),
)

describeWith(await zookeeperServer(), 'ZooKeeper', (url) =>
  itDoesNotLeakRefusals(async () =>
    zookeeperLocks(() => zookeeper.createClient(url, { sessionTimeout: 10_000 }), {
      root: `/${randomUUID()}`,
    }),
  ),
)

/**
 * Returns every Map and Set that `work` adds to, including private fields. Finding a leak by measuring the
 * heap would need thousands of requests.
 */
async function collectionsChangedBy(work: () => Promise<void>) {
  const changed: (Map<unknown, unknown> | Set<unknown>)[] = []
  const [set, add] = [Map.prototype.set, Set.prototype.add]
  Map.prototype.set = function (key, value) {
    changed.push(this)
    return set.call(this, key, value)
  }
  Set.prototype.add = function (value) {
    changed.push(this)
    return add.call(this, value)
  }
  try {
    await work()
  } finally {
    Map.prototype.set = set
    Set.prototype.add = add
  }
  return changed
}
