/**
 * Tests lock requests that the server executes but whose reply is lost. Such a request must not stay in the
 * lock's queue for longer than its lease, and `acquire` must never return a lock that is not held.
 */

import { randomUUID } from 'node:crypto'
import { Etcd3 } from 'etcd3'
import { etcdLocks } from 'holdfast/etcd'
import { redisLocks } from 'holdfast/redis'
import { zookeeperLocks } from 'holdfast/zookeeper'
import { Redis } from 'ioredis'
import zookeeper from 'node-zookeeper-client'
import pg from 'pg'
import { afterEach, describe, expect, it } from 'vitest'
import { locksOn } from '#support/on-store'
import { freshPool } from '#support/postgres'
import { describeWith, etcdServer, redisServer, type Server, zookeeperServer } from '#support/servers'
import { postgres } from '#support/store-engines'
import { type TcpProxy, tcpProxy } from '#support/tcp-proxy'
import { until } from '#support/wait'
import type { LockEngine } from '../../../src/concurrency/lock/engine.ts'
import type { Locks } from '../../../src/concurrency/lock/locks.ts'
import { migrations } from '../../../src/migrations/index.ts'
import { migrate } from '../../../src/store/migrations/migration-runner.ts'

interface Backend {
  readonly name: string
  readonly server: Server
  /** Connects an engine to this address. `end` closes its client. */
  connect(address: string): Promise<{ engine: LockEngine; end: () => unknown }>
}

const ends: (() => unknown)[] = []
afterEach(async () => {
  for (const end of ends.splice(0).reverse()) await end()
})

const address = (server: Server): string =>
  'url' in server ? server.url.replace(/^\w+:\/\//, '').replace(/^.*@/, '') : ''

const backends: Backend[] = [
  {
    name: 'Redis',
    server: await redisServer(),
    async connect(at) {
      const client = new Redis(`redis://${at}`, { maxRetriesPerRequest: 1, retryStrategy: () => 50 })
      client.on('error', () => {})
      return { engine: redisLocks(client), end: () => client.disconnect() }
    },
  },
  {
    name: 'etcd',
    server: await etcdServer(),
    async connect(at) {
      const client = new Etcd3({ hosts: `http://${at}` })
      return { engine: etcdLocks(client), end: () => client.close() }
    },
  },
  {
    name: 'ZooKeeper',
    server: await zookeeperServer(),
    async connect(at) {
      const engine = zookeeperLocks(() => zookeeper.createClient(at, { sessionTimeout: TTL_MS }))
      return { engine, end: () => {} }
    },
  },
]
const TTL_MS = 2_000

/** Opens one client through a proxy and one direct client. PostgreSQL gets a fresh test database. */
async function throughProxy(
  backend: Backend | 'PostgreSQL',
): Promise<{ locks: Locks; direct: Locks; proxy: TcpProxy }> {
  if (backend === 'PostgreSQL') {
    const database = await freshPool()
    ends.push(() => database.drop())
    await migrate(postgres(database.pool), migrations)
    const url = new URL(database.url)
    const proxy = await tcpProxy({ target: { host: url.hostname, port: Number(url.port) } })
    ends.push(() => proxy.close())
    url.host = `${proxy.host}:${proxy.port}`
    const pool = new pg.Pool({ connectionString: url.href })
    pool.on('error', () => {})
    ends.push(() => pool.end())
    return opened(locksOn(postgres(pool)), locksOn(postgres(database.pool)), proxy)
  }
  const at = address(backend.server)
  const [host = '', port] = at.split(':')
  const proxy = await tcpProxy({ target: { host, port: Number(port) } })
  ends.push(() => proxy.close())
  const [far, near] = [await backend.connect(`${proxy.host}:${proxy.port}`), await backend.connect(at)]
  ends.push(far.end, near.end)
  return opened(locksOn(far.engine), locksOn(near.engine), proxy)
}

function opened(locks: Locks, direct: Locks, proxy: TcpProxy) {
  ends.push(
    () => direct.close(),
    () => {
      proxy.heal()
      proxy.cut()
      return locks.close()
    },
  )
  return { locks, direct, proxy }
}

const bounds = { ttlMs: TTL_MS, waitTimeoutMs: 20_000 }

function describeLostReplies(
  name: string,
  open: () => ReturnType<typeof throughProxy>,
  acquiresInOneRequest: boolean,
): void {
  describe(name, () => {
    it('acquire retries after a lost reply and creates only one entry', async () => {
      const { locks, direct, proxy } = await open()
      const lockName = `lost ${randomUUID()}`
      await (await locks.acquire(lockName, bounds)).release()
      proxy.blackHole('down')
      const acquiring = locks.acquire(lockName, bounds)
      acquiring.catch(() => {}) // awaited below
      if (acquiresInOneRequest) {
        await until(async () => (await direct.show(lockName)) !== undefined, {
          what: 'the engine to grant it',
        })
      } else {
        await new Promise((resolve) => setTimeout(resolve, 300)) // lets the first request lose its reply
      }
      proxy.heal()
      proxy.cut()
      const lock = await acquiring
      const seen = await direct.show(lockName)
      expect(seen?.holders.map(({ holder, token }) => ({ holder, token }))).toEqual([
        { holder: lock.holder, token: lock.token },
      ])
      expect(seen?.waiters).toEqual([])
      expect(lock.isHeld()).toBe(true)
      await lock.release()
      expect(await direct.tryAcquire(lockName, { ttlMs: TTL_MS })).toBeDefined()
    })

    it('acquire reports an unknown outcome if no reply arrives, and its entry expires', async () => {
      const { locks, direct, proxy } = await open()
      const lockName = `lost ${randomUUID()}`
      await (await locks.acquire(lockName, bounds)).release()
      proxy.blackHole('down')
      const acquiring = locks.acquire(lockName, { ttlMs: TTL_MS, waitTimeoutMs: 500 })
      await expect(acquiring).rejects.toMatchObject({ code: 'LOCK_ENGINE_UNAVAILABLE', outcome: 'unknown' })
      const next = await direct.acquire(lockName, { ttlMs: TTL_MS, waitTimeoutMs: 3 * TTL_MS + 5_000 })
      await next.release()
    })

    it('the signal of a disconnected holder fires before the next holder gets the lock', async () => {
      const { locks, direct, proxy } = await open()
      const lockName = `lost ${randomUUID()}`
      const lock = await locks.acquire(lockName, bounds)
      const lost = new Promise<unknown>((resolve) =>
        lock.signal.addEventListener('abort', () => resolve(lock.signal.reason), { once: true }),
      )
      let lostFirst = false
      const next = direct.acquire(lockName, bounds).then((got) => {
        lostFirst = lock.signal.aborted
        return got
      })
      next.catch(() => {}) // awaited below
      proxy.refuse()
      proxy.cut()
      expect(await lost).toMatchObject({ code: 'LOCK_LOST' })
      expect(lock.isHeld()).toBe(false)
      expect((await next).token > lock.token).toBe(true)
      expect(lostFirst).toBe(true)
      await (await next).release()
    })

    it('release reports an unknown outcome after a lost reply, and the lock becomes free', async () => {
      const { locks, direct, proxy } = await open()
      const lockName = `lost ${randomUUID()}`
      const lock = await locks.acquire(lockName, bounds)
      proxy.blackHole('down')
      await expect(lock.release()).rejects.toMatchObject({
        code: 'LOCK_ENGINE_UNAVAILABLE',
        outcome: 'unknown',
      })
      expect(lock.signal.aborted).toBe(true)
      const next = await direct.acquire(lockName, { ttlMs: TTL_MS, waitTimeoutMs: 3 * TTL_MS + 5_000 })
      expect(next.token > lock.token).toBe(true)
      await next.release()
    })
  })
}

describeLostReplies('PostgreSQL', () => throughProxy('PostgreSQL'), true)
for (const backend of backends)
  describeWith(backend.server, `${backend.name}: lost replies`, () =>
    describeLostReplies(backend.name, () => throughProxy(backend), backend.name === 'Redis'),
  )
