import { randomUUID } from 'node:crypto'
import { Etcd3, WatchBuilder } from 'etcd3'
import { etcdLocks } from 'holdfast/etcd'
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { locksOn } from '#support/on-store'
import { describeWith, etcdServer } from '#support/servers'
import { until } from '#support/wait'
import { describeLockContract } from '../../contracts/lock.ts'

const kit = { describe, it, expect, beforeEach, afterEach }
const PATIENT = { ttlMs: 3_600_000, waitTimeoutMs: 3_600_000 }

describeWith(await etcdServer(), 'etcd', (url) => {
  describeLockContract(
    kit,
    'etcd',
    async () => {
      const clients: Etcd3[] = []
      return {
        async open() {
          const client = new Etcd3({ hosts: url })
          clients.push(client)
          return etcdLocks(client)
        },
        deleteEntries: async (name) =>
          clients[0]?.delete().prefix(`holdfast/locks/${encodeURIComponent(name)}/`),
        async dispose() {
          for (const client of clients) client.close()
        },
      }
    },
    // A longer lease would slow the semaphore test, whose waiter finds the free permit only when it renews.
    { ttlMs: 2_000, longTtlMs: 6_000, tooShortMs: 1_999, rounds: 4 },
  )

  /** Returns a held lock, and an engine for a waiter. The leases are so long that no waiter polls in a test. */
  async function contend() {
    const [own, client] = [new Etcd3({ hosts: url }), new Etcd3({ hosts: url })]
    const options = { prefix: `handover/${randomUUID()}/` }
    const engine = etcdLocks(client, options)
    const [holder, waiter] = [locksOn(etcdLocks(own, options)), locksOn(engine)]
    onTestFinished(async () => {
      await Promise.all([holder.close(), waiter.close()])
      for (const one of [own, client]) one.close()
    })
    return { held: await holder.acquire('a', PATIENT), waiter, client, engine }
  }

  it('hands a lock over without a watch on past revisions, and without another write', async () => {
    const { held, waiter, client, engine } = await contend()
    const watches = vi.spyOn(WatchBuilder.prototype, 'watcher')
    const pastWatches = vi.spyOn(WatchBuilder.prototype, 'startRevision')
    onTestFinished(() => void vi.restoreAllMocks())
    const [writes, replies] = [vi.spyOn(client.kv, 'txn'), vi.spyOn(engine, 'enqueue')]
    const waiting = waiter.acquire('a', PATIENT)
    await until(() => watches.mock.calls.length > 0)
    const queuedAtMs = engine.clock.monotonic()
    await held.release()
    await waiting
    expect(pastWatches).not.toHaveBeenCalled()
    expect(writes).toHaveBeenCalledTimes(1)
    // The lease was not renewed, so the lock's validity must count from before the wait.
    const grant = await replies.mock.results.at(-1)?.value
    expect(grant.validUntilMs).toBeLessThan(queuedAtMs + PATIENT.ttlMs)
  })

  it('notices a release between reading the queue and watching it', async () => {
    const { held, waiter, client } = await contend()
    const join = client.kv.txn.bind(client.kv)
    vi.spyOn(client.kv, 'txn').mockImplementationOnce(async (...request) => {
      const queue = await join(...request)
      await held.release()
      return queue
    })
    expect((await waiter.acquire('a', PATIENT)).token).toBeGreaterThan(held.token)
  })

  it('does not mistake a missing user for a missing lease', async () => {
    const { held, client, engine } = await contend()
    expect(await engine.release({ name: 'a', holder: 'nobody' })).toBe(false)
    vi.spyOn(client.leaseClient, 'leaseRevoke').mockRejectedValue(
      new Error('etcdserver: user name not found'),
    )
    await expect(engine.release(held)).rejects.toThrow('user name not found')
  })

  it('show and list report the remaining time of each lease, rounded up to whole seconds', async () => {
    const client = new Etcd3({ hosts: url })
    const locks = locksOn(etcdLocks(client, { prefix: `left/${randomUUID()}/` }))
    try {
      const lock = await locks.acquire('a', { ttlMs: 60_000 })
      const waiting = locks.acquire('a', { ttlMs: 30_000 })
      const shown = await until(async () => {
        const info = await locks.show('a')
        return info?.waiters.length === 1 ? info : undefined
      })
      const left = [...shown.holders, ...shown.waiters].map(({ leftMs }) => Number(leftMs) / 1_000)
      expect(left[0]).toBeGreaterThan(30)
      expect(left[0]).toBeLessThanOrEqual(60)
      expect(left[1]).toBeGreaterThan(0)
      expect(left[1]).toBeLessThanOrEqual(30)
      expect(left.every(Number.isInteger)).toBe(true)
      expect((await locks.list())[0]?.holders[0]?.leftMs).toBeGreaterThan(30_000)
      await lock.release()
      await (await waiting).release()
    } finally {
      await locks.close()
      client.close()
    }
  })
})
