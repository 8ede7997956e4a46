/**
 * If Redis fails over before the latest acquisition has reached the replica, a lock can have two holders. The
 * second holder has the higher token. After the second holder has written, the fence rejects the first
 * holder.
 * @module-tag slow
 */

import { redisLocks } from 'holdfast/redis'
import { Redis } from 'ioredis'
import { expect, it } from 'vitest'
import { fence, locksOn } from '#support/on-store'
import { describeWith, findBinary, ownRedis, type Server } from '#support/servers'
import { until } from '#support/wait'
import { stores } from '../../messaging/inbox/stores.ts'

/** The test kills Redis, so it must start its own servers. */
const server: Server =
  findBinary('redis-server') === undefined ? { missing: 'redis-server is not installed' } : { url: '' }

describeWith(server, 'Redis with a replica', () => {
  it.each(['the first', 'the second'])(
    'has two holders after a failover, and fences out the former holder (%s holder writes first)',
    async (first) => {
      const [primaryServer, replicaServer] = await Promise.all([ownRedis(), ownRedis()])
      if (primaryServer === undefined || replicaServer === undefined)
        throw new Error('redis-server is not installed')
      const [primary, replica] = [new Redis(primaryServer.url), new Redis(replicaServer.url)]
      primary.on('error', () => {})
      await using opened = await (stores[0] as (typeof stores)[0]).open()
      const { store } = opened
      try {
        const before = locksOn(redisLocks(primary), { owner: 'before' })
        await (await before.acquire('account')).release()
        const { host, port } = primary.options
        await replica.replicaof(host as string, port as number)
        await until(async () => (await replica.info('replication')).includes('master_link_status:up'))
        await until(async () => (await replica.get('{holdfast}:token')) !== null)

        // Stop the replication, as if the network had failed shortly before the primary crashed.
        await replica.replicaof('NO', 'ONE')
        const one = await before.acquire('account', { ttlMs: 60_000 })
        await primaryServer.kill()
        const after = locksOn(redisLocks(replica), { owner: 'after' })
        const two = await after.acquire('account', { ttlMs: 60_000 })

        expect([one.isHeld(), two.isHeld()]).toEqual([true, true]) // mutual exclusion is lost
        expect(two.token).toBeGreaterThan(one.token)
        if (first === 'the first') await store.transaction((tx) => fence(tx, one))
        await store.transaction((tx) => fence(tx, two))
        await expect(store.transaction((tx) => fence(tx, one))).rejects.toMatchObject({
          code: 'STALE_FENCE',
          details: { presented: one.token, current: two.token },
        })
        await two.release()
      } finally {
        primary.disconnect()
        replica.disconnect()
        await replicaServer.kill()
      }
    },
  )
})
