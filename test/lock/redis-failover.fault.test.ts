/**
 * Redis alone loses mutual exclusion on a failover to a replica that lacks the last grant. Both holders then believe that
 * they hold. The second has the higher token, so the guard refuses the first once the second has written.
 */
import { fence } from 'holdfast/fence'
import { createLocks } from 'holdfast/lock'
import { redisLocks } from 'holdfast/redis'
import { Redis } from 'ioredis'
import { expect, it } from 'vitest'
import { stores } from '../inbox/stores.ts'
import { describeWith, findBinary, ownRedis, type Server } from '../support/servers.ts'
import { until } from '../support/wait.ts'

/** A server that the environment names is not ours to kill. */
const server: Server =
  findBinary('redis-server') === undefined ? { missing: 'redis-server is not installed' } : { url: '' }

describeWith(server, 'Redis with a replica', () => {
  it.each(['the first', 'the second'])(
    'has two holders after a failover, and the guard then refuses the first when %s writes first',
    async (first) => {
      const [primaryServer, replicaServer] = await Promise.all([ownRedis(), ownRedis()])
      if (primaryServer === undefined || replicaServer === undefined)
        throw new Error('redis-server is not installed')
      const [primary, replica] = [new Redis(primaryServer.url), new Redis(replicaServer.url)]
      primary.on('error', () => {})
      await using opened = await (stores[0] as (typeof stores)[0]).open()
      const { store } = opened
      try {
        const before = createLocks(redisLocks(primary), { owner: 'before' })
        await (await before.acquire('account')).release()
        const { host, port } = primary.options
        await replica.replicaof(host as string, port as number)
        await until(async () => (await replica.info('replication')).includes('master_link_status:up'))
        await until(async () => (await replica.get('{holdfast}:token')) !== null)

        // The replica no longer follows, as when the network between them fails a moment before the primary does.
        await replica.replicaof('NO', 'ONE')
        const one = await before.acquire('account', { ttlMs: 60_000 })
        await primaryServer.kill()
        const after = createLocks(redisLocks(replica), { owner: 'after' })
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
