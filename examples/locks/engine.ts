/** Chooses where the locks are kept. The rest of the example is the same for every engine. */
import { etcdLocks } from 'holdfast/etcd'
import type { CreateLocksOptions } from 'holdfast/lock'
import { redisLocks } from 'holdfast/redis'
import { zookeeperLocks } from 'holdfast/zookeeper'

/** The shortest lease that etcd grants. */
const TTL_MS = 2_000

export async function openEngine(url: string | undefined): Promise<CreateLocksOptions & { ttlMs?: number }> {
  if (url === undefined) return { ttlMs: TTL_MS }
  const { protocol, host } = new URL(url)
  if (protocol === 'redis:') {
    const { Redis } = await import('ioredis')
    return { engine: redisLocks(new Redis(url)), ttlMs: TTL_MS }
  }
  if (protocol === 'etcd:') {
    const { Etcd3 } = await import('etcd3')
    return { engine: etcdLocks(new Etcd3({ hosts: `http://${host}` })), ttlMs: TTL_MS }
  }
  // In ZooKeeper, the lease is the client's session. The server may choose a longer one.
  const { default: zookeeper } = await import('node-zookeeper-client')
  return { engine: zookeeperLocks(() => zookeeper.createClient(host, { sessionTimeout: TTL_MS })) }
}
