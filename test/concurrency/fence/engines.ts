/** Opens a lock engine with the public API. */
import { Etcd3 } from 'etcd3'
import type { LockEngine } from 'holdfast/adapter'
import { etcdLocks } from 'holdfast/etcd'
import { redisLocks } from 'holdfast/redis'
import { zookeeperLocks } from 'holdfast/zookeeper'
import { Redis } from 'ioredis'
import zookeeper from 'node-zookeeper-client'

export interface EngineAt {
  readonly kind: 'Redis' | 'etcd' | 'ZooKeeper'
  readonly url: string
}

/** The shortest that etcd and ZooKeeper grant. */
export const TTL_MS = 2_000

export function openEngine(
  { kind, url }: EngineAt,
  namespace: string,
): { engine: LockEngine; close(): void } {
  if (kind === 'Redis') {
    const client = new Redis(url)
    return { engine: redisLocks(client, { prefix: `${namespace}:` }), close: () => client.disconnect() }
  }
  if (kind === 'etcd') {
    const client = new Etcd3({ hosts: url })
    return { engine: etcdLocks(client, { prefix: `${namespace}/` }), close: () => client.close() }
  }
  const open = () => zookeeper.createClient(url, { sessionTimeout: TTL_MS })
  return { engine: zookeeperLocks(open, { root: `/${namespace}` }), close() {} }
}
