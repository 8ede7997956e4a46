import { Etcd3 } from 'etcd3'
import { etcdLocks } from 'holdfast/etcd'
import { redisLocks } from 'holdfast/redis'
import { zookeeperLocks } from 'holdfast/zookeeper'
import { Redis } from 'ioredis'
import zookeeper from 'node-zookeeper-client'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { locksOn } from '#support/on-store'
import { describeWith, etcdServer, redisServer, zookeeperServer } from '#support/servers'
import { freshStore, type StoreKind, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import type { LockEngine } from '../../../src/concurrency/lock/engine.ts'
import { storeLocks } from '../../../src/concurrency/lock/store/store-engine.ts'
import { deferred } from '../../../src/core/time/deferred.ts'
import { migrations } from '../../../src/migrations/index.ts'
import type { ClientConnection } from '../../../src/primitives/thrift/client-connection.ts'
import { acquireLock, releaseLock, renewLock } from '../../../src/primitives/thrift/idl.ts'
import { migrate } from '../../../src/store/migrations/migration-runner.ts'
import type { Store } from '../../../src/store/store.ts'
import { clientOf, serve } from './served.ts'

async function acquire(client: ClientConnection, name: string, ttlMs = 600_000) {
  const reply = await client.call(acquireLock, { name, ttlMs, waitTimeoutMs: 60_000 })
  if (reply.success === undefined) throw new Error(JSON.stringify(reply))
  return reply.success
}

function behavesOn(kind: StoreKind, open: (store: Store) => LockEngine, { isDurable = true } = {}): void {
  const serveOn = (store: Store) => {
    const lockEngine = open(store)
    onTestFinished(() => lockEngine.close())
    return serve(store, { lockEngine })
  }

  it('grants a lock that is not renewed to the next client, but only after it expires', async () => {
    await using db = await freshStore(kind)
    await using server = await serveOn(db.store)
    const client = await clientOf(server)
    const sentAtMs = performance.now()
    const held = await acquire(client, crypto.randomUUID(), 2_000)
    const next = await acquire(await clientOf(server), held.name)
    expect(performance.now()).toBeGreaterThan(sentAtMs + held.validMs)
    expect(next.token).toBeGreaterThan(held.token)
    expect(await client.call(renewLock, { held })).toMatchObject({ conflict: { code: 'LOCK_LOST' } })
    expect(await client.call(releaseLock, { held })).toEqual({ success: false })
    expect(await client.call(releaseLock, { held: next })).toEqual({ success: true })
  })

  if (!isDurable) return
  it('keeps a lock across a restart of the server', async () => {
    await using db = await freshStore(kind)
    await using first = await serveOn(db.store)
    const held = await acquire(await clientOf(first), crypto.randomUUID())
    await first.stop()
    await using second = await serveOn(db.store)
    const client = await clientOf(second)
    expect((await client.call(renewLock, { held })).success).toBeGreaterThan(590_000)
    expect((await client.call(acquireLock, { name: held.name })).conflict?.code).toBe('LOCK_NOT_ACQUIRED')
    expect(await client.call(releaseLock, { held })).toEqual({ success: true })
  })
}

describe.each(storeKinds)('%s', (kind) => behavesOn(kind, storeLocks))
describeWith(await redisServer(), 'Redis', (url) =>
  behavesOn('sqlite', () => {
    const client = new Redis(url)
    onTestFinished(() => client.disconnect())
    return redisLocks(client, { prefix: 'thrift:' })
  }),
)
describeWith(await etcdServer(), 'etcd', (url) =>
  behavesOn('sqlite', () => {
    const client = new Etcd3({ hosts: url })
    onTestFinished(() => client.close())
    return etcdLocks(client, { prefix: 'thrift/' })
  }),
)
describeWith(await zookeeperServer(), 'ZooKeeper', (url) => {
  const open = () => zookeeper.createClient(url, { sessionTimeout: 2_000 })
  behavesOn('sqlite', () => zookeeperLocks(open, { root: '/thrift' }), { isDurable: false })
})

it('does not release a lock as expired if its client renews it through another server', async () => {
  await using db = await freshStore('sqlite')
  await using first = await serve(db.store)
  await using second = await serve(db.store)
  const client = await clientOf(second)
  const held = await acquire(await clientOf(first), 'a', 3_000)
  for (const endMs = performance.now() + 3_700; performance.now() < endMs; await db.store.clock.sleep(100))
    expect(await client.call(renewLock, { held })).toHaveProperty('success')
})

it('does not let a client release a lock without its secret', async () => {
  await using db = await freshStore('sqlite')
  await using server = await serve(db.store)
  await using locks = locksOn(db.store, { owner: 'local' })
  const client = await clientOf(server)
  const remote = await acquire(client, 'remote')
  for (const { name, holder } of [remote, await locks.acquire('local')]) {
    await client.call(releaseLock, { held: { ...remote, name, holder, secret: holder } })
    expect((await locks.show(name))?.holders).toMatchObject([{ holder }])
  }
})

it('removes a waiter if its client leaves or the server stops, and limits the number of locks', async () => {
  await using db = await freshStore('sqlite')
  await using server = await serve(db.store, { maxLocks: 3 })
  const waiters = async () => (await storeLocks(db.store).show('a'))?.waiters
  const [holder, leaving, staying] = await Promise.all([clientOf(server), clientOf(server), clientOf(server)])
  await acquire(holder, 'a')
  const request = { name: 'a', ttlMs: 600_000, waitTimeoutMs: 600_000 }
  leaving.call(acquireLock, request).catch(() => {})
  await until(async () => (await waiters())?.length === 1)
  // The second waiter stays in the server's memory until the first has left.
  const waiting = staying.call(acquireLock, { ...request, owner: 'staying' })
  const refusal = await until(async () => (await holder.call(acquireLock, { name: 'a' })).unavailable)
  expect(refusal.outcome).toBe('not-applied')
  leaving.close()
  await until(async () => (await waiters())?.[0]?.holder.startsWith('staying/'))
  await server.stop()
  expect((await waiting).unavailable).toMatchObject({ code: 'SERVER_UNAVAILABLE', outcome: 'not-applied' })
  expect(await waiters()).toEqual([])
})

it('stores one waiter for each server, however many clients wait, and grants the lock to each in turn', async () => {
  await using db = await freshStore('postgres')
  await using first = await serve(db.store)
  await using second = await serve(db.store)
  const clients = await Promise.all(Array.from({ length: 40 }, (_, n) => clientOf(n % 2 ? first : second)))
  const engine = storeLocks(db.store)
  const tokens: bigint[] = []
  let mostWaiters = 0
  await Promise.all(
    clients.map(async (client) => {
      const held = await acquire(client, 'a')
      const shown = await engine.show('a')
      expect(shown?.holders).toMatchObject([{ holder: held.holder }])
      mostWaiters = Math.max(mostWaiters, shown?.waiters.length ?? 0)
      tokens.push(held.token)
      await client.call(releaseLock, { held })
    }),
  )
  expect(mostWaiters).toBeLessThanOrEqual(2)
  expect(new Set(tokens).size).toBe(40)
})

it('ends a wait behind another client at its own timeout, and frees its place in maxLocks', async () => {
  await using db = await freshStore('sqlite')
  await using server = await serve(db.store, { maxLocks: 3 })
  const [holder, patient, hurried] = await Promise.all([clientOf(server), clientOf(server), clientOf(server)])
  const held = await acquire(holder, 'a')
  const next = acquire(patient, 'a')
  await until(async () => (await storeLocks(db.store).show('a'))?.waiters.length === 1)
  for (const waitTimeoutMs of [20, 0, 20]) {
    const { conflict } = await hurried.call(acquireLock, { name: 'a', waitTimeoutMs })
    expect(conflict?.code).toBe('LOCK_NOT_ACQUIRED')
  }
  await holder.call(releaseLock, { held })
  expect((await next).token).toBeGreaterThan(held.token)
})

it('serves the next waiter if a client leaves while the engine has not answered its request', async () => {
  await using db = await freshStore('sqlite')
  const lockEngine = storeLocks(db.store)
  const [asked, answered] = [deferred<void>(), deferred<void>()]
  vi.spyOn(lockEngine, 'enqueue').mockImplementationOnce(async () => {
    asked.resolve()
    await answered.promise
    throw new Error('the connection was lost')
  })
  await using server = await serve(db.store, { lockEngine })
  const leaving = await clientOf(server)
  acquire(leaving, 'a').catch(() => {})
  await asked.promise
  const next = acquire(await clientOf(server), 'a')
  leaving.close()
  await expect(next.finally(answered.resolve)).resolves.toMatchObject({ name: 'a' })
})

it('stops counting failed requests and locks released at another server toward maxLocks', async () => {
  await using db = await freshStore('sqlite', { isMigrated: false })
  await using first = await serve(db.store, { maxLocks: 1 })
  await using second = await serve(db.store)
  const client = await clientOf(first)
  const attempt = async () => (await client.call(acquireLock, { name: 'a', ttlMs: 3_600_000 })).success
  expect(await attempt()).toBeUndefined()
  await migrate(db.store, migrations)
  const held = await until(attempt)
  expect(await (await clientOf(second)).call(releaseLock, { held })).toEqual({ success: true })
  await until(attempt)
})
