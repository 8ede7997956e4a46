import { randomUUID } from 'node:crypto'
import { redisLocks } from 'holdfast/redis'
import { Redis } from 'ioredis'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { LONG_TTL_MS } from '#support/leases'
import { locksOn } from '#support/on-store'
import { describeWith, redisServer } from '#support/servers'
import { until } from '#support/wait'
import type { Locks } from '../../../src/concurrency/lock/locks.ts'
import { describeLockContract } from '../../contracts/lock.ts'

const kit = { describe, it, expect, beforeEach, afterEach }

describeWith(await redisServer(), 'Redis', (url) => {
  const clientOptions = {
    redis: {},
    'redis, numbers as text and keys with a prefix': { stringNumbers: true, keyPrefix: 'app[1]:' },
  }
  for (const [title, options] of Object.entries(clientOptions)) {
    describeLockContract(
      kit,
      title,
      async () => {
        const clients: Redis[] = []
        return {
          async open() {
            const client = new Redis(url, options)
            clients.push(client)
            return redisLocks(client)
          },
          deleteEntries: async (name) => clients[0]?.del(`{holdfast}:lock:${name}`),
          async dispose() {
            for (const client of clients) client.disconnect()
          },
        }
      },
      { ttlMs: 1_000, longTtlMs: LONG_TTL_MS, tooShortMs: 49, rounds: 25 },
    )
  }

  const ends: (() => unknown)[] = []
  afterEach(async () => {
    for (const end of ends.splice(0)) await end()
  })
  function connect(): Redis {
    const client = new Redis(url)
    ends.push(() => client.disconnect())
    return client
  }
  const prefix = () => `t:${randomUUID()}:`

  it('acquire is one script call and so is release', async () => {
    const client = connect()
    const locks = locksOn(redisLocks(client, { prefix: prefix() }))
    await (await locks.acquire('warm')).release()
    // The statistics of the shared server would include the calls of other test files.
    using sent = vi.spyOn(client, 'sendCommand')
    await (await locks.acquire('a')).release()
    expect(sent.mock.calls.map(([{ name }]) => name)).toEqual(['evalsha', 'evalsha'])
  })

  it('hands a lock to the next caller of the process with one write', async () => {
    const client = connect()
    const locks = locksOn(redisLocks(client, { prefix: prefix() }))
    await locks.withLock('warm', () => {})
    using single = vi.spyOn(client.stream, '_write')
    await Promise.all(Array.from({ length: 50 }, () => locks.withLock('a', () => {})))
    // Combined writes go through `_writev`. Without combining, there would be 100 single writes.
    expect(single.mock.calls.length).toBeLessThan(25)
  })

  it('issues higher tokens after Redis has lost all data, and the former holder notices the loss', async () => {
    const [client, at] = [connect(), prefix()]
    const locks = locksOn(redisLocks(client, { prefix: at }))
    const lock = await locks.acquire('a', { ttlMs: 3_000 })
    await client.del(`${at}lock:a`, `${at}token`)
    const next = await locks.acquire('a')
    expect(next.token > lock.token).toBe(true)
    await expect.poll(() => lock.signal.aborted).toBe(true)
    await next.release()
  })

  it('stores a single holder as an expiring string, and converts it to a list for a second request', async () => {
    const [client, at] = [connect(), prefix()]
    // The Redis scripts find a holder by the end of its name. To test that they do not confuse holders, use
    // two owner labels of which one is a suffix of the other.
    const [locks, others] = ['b', 'a% b'].map((owner) =>
      locksOn(redisLocks(client, { prefix: at }), { owner }),
    ) as [Locks, Locks]
    const lock = await locks.acquire('a', { ttlMs: 6_000 })
    const key = `${at}lock:a`
    expect(await client.type(key)).toBe('string')
    const left = await client.pttl(key)
    expect(left > 0 && left <= 6_000).toBe(true)
    expect(await others.tryAcquire('a')).toBeUndefined()
    expect(await client.type(key)).toBe('string')
    const born = performance.now()
    await until(async () => !(await client.get(key))?.includes(' - '), { what: 'the lock to be renewed' })
    const agedMs = performance.now() - born
    const alone = (await others.show('a'))?.holders[0]
    expect(alone).toMatchObject({ holder: lock.holder, token: lock.token })
    expect(alone?.ageMs).toBeGreaterThanOrEqual(Math.floor(agedMs) - 2)

    const next = others.acquire('a')
    await until(async () => (await client.type(key)) === 'list', { what: 'the queue' })
    const queued = await others.show('a')
    expect(queued?.holders).toMatchObject([{ holder: lock.holder, token: lock.token }])
    expect(queued?.holders[0]?.ageMs).toBeGreaterThanOrEqual(alone?.ageMs ?? 0)
    expect(queued?.waiters).toMatchObject([{ holder: expect.stringMatching(/^a% b:.*\/2$/) }])
    expect(await lock.release()).toBe(true)
    await (await next).release()
    expect(await client.exists(key)).toBe(0)
  })

  it('returns the same grant if the only holder repeats its request', async () => {
    const [client, at] = [connect(), prefix()]
    const engine = redisLocks(client, { prefix: at })
    const request = { name: 'a', holder: 'x', mode: 'exclusive', limit: 1, ttlMs: LONG_TTL_MS } as const
    const first = await engine.enqueue(request, { wait: false })
    expect(first.kind).toBe('held')
    expect(await engine.enqueue(request, { wait: false })).toMatchObject({
      ...first,
      validUntilMs: expect.any(Number),
    })
    expect(await engine.enqueue({ ...request, holder: 'y x' }, { wait: false })).toEqual({ kind: 'refused' })
    expect(await engine.release({ name: 'a', holder: 'y x' })).toBe(false)
    expect(await engine.renew({ ...request, holder: 'y x' })).toBeUndefined()
    expect(await engine.renew(request)).toBeDefined()
    expect(await engine.release(request)).toBe(true)
    expect(await engine.release(request)).toBe(false)
  })

  it('reloads its scripts after SCRIPT FLUSH', async () => {
    const client = connect()
    const locks = locksOn(redisLocks(client, { prefix: prefix() }))
    await (await locks.acquire('a')).release()
    await client.script('FLUSH')
    await (await locks.acquire('a')).release()
  })
})
