import { randomUUID } from 'node:crypto'
import { Etcd3 } from 'etcd3'
import { etcdLocks } from 'holdfast/etcd'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { locksOn } from '#support/on-store'
import { describeWith, etcdServer } from '#support/servers'
import { until } from '#support/wait'
import { describeLockContract } from '../../../../../test/contracts/lock.ts'

const kit = { describe, it, expect, beforeEach, afterEach }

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
