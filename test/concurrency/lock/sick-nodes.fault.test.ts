/**
 * One node of three is unresponsive but still running. Healthy holders keep their locks, every kind of
 * request is answered, and a new process can connect. Several clients are used, so that some of them are
 * connected to that node.
 * @module-tag slow
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { Etcd3 } from 'etcd3'
import { holdfast, silentLog } from 'holdfast'
import { etcdLocks } from 'holdfast/etcd'
import { createLocks, type Locks } from 'holdfast/lock'
import { zookeeperLocks } from 'holdfast/zookeeper'
import zookeeper from 'node-zookeeper-client'
import { describe, expect, it } from 'vitest'
import type { ClusterKind, ClusterNode } from '#support/cluster/cluster-node'
import { describeWithCluster } from '#support/cluster/clusters'

const TTL_MS = 10_000
const CLIENTS = 12

const FAULTS = {
  frozen: (node: ClusterNode) => node.freeze?.(),
  'cut off': (node: ClusterNode) => node.cut(),
  'cut off from its peers': (node: ClusterNode) => node.cutFromPeers?.(),
}

// ZooKeeper's leader is left out, because an election can take longer than a session.
const CASES: Record<ClusterKind, ['leader' | 'follower', keyof typeof FAULTS][]> = {
  etcd: [
    ['follower', 'frozen'],
    ['follower', 'cut off'],
    ['leader', 'frozen'],
    ['leader', 'cut off from its peers'],
  ],
  zookeeper: [
    ['follower', 'frozen'],
    ['follower', 'cut off'],
    ['follower', 'cut off from its peers'],
  ],
}

describe.each(['etcd', 'zookeeper'] as const)('%s', (kind) => {
  describeWithCluster(kind, `three nodes of ${kind}`, ({ open }) => {
    // One cluster at a time: on two busy cores, several starve each other until healthy nodes time out.
    it.for(CASES[kind])('serve all clients while a %s is %s', async ([role, fault]) => {
      await using cluster = await open()
      const hf = holdfast('sqlite::memory:', { log: silentLog })
      await hf.migrate()
      const hosts = cluster.nodes.map(({ url }) => url)
      const opened: Locks[] = []
      function connect(): Locks {
        const engine =
          kind === 'etcd'
            ? etcdLocks(new Etcd3({ hosts }))
            : zookeeperLocks(() => zookeeper.createClient(hosts.join(), { sessionTimeout: TTL_MS }))
        opened.push(createLocks(hf, { engine }))
        return opened.at(-1) as Locks
      }
      const several = () => Array.from({ length: CLIENTS }, connect)
      const [holders, idle] = [several(), several()]
      const held = await Promise.all(holders.map((locks, i) => locks.acquire(`held ${i}`)))
      await Promise.all(idle.map((locks) => locks.show('held 0')))
      const waiting = idle
        .slice(0, 3)
        .map((locks, i) => locks.acquire(`held ${i}`, { waitTimeoutMs: 120_000 }))
      void Promise.allSettled(waiting) // they are awaited later

      const leader = await cluster.leader()
      const node = role === 'leader' ? leader : (cluster.nodes.find((one) => one !== leader) as ClusterNode)
      FAULTS[fault](node)
      try {
        const outlasted = sleep(TTL_MS * 1.2)
        // Without a leader there is no quorum, and a single request may fail.
        if (role === 'leader') await holders[0]?.withLock('elected', () => {})
        const useOnce = async (locks: Locks, i: number) => {
          const lock = await locks.tryAcquire(`free ${i}`)
          return [(await locks.show(`free ${i}`))?.holders.length, await lock?.release()]
        }
        for (const used of await Promise.all([...idle, ...several()].map(useOnce)))
          expect(used).toEqual([1, true])
        await outlasted
        expect(held.map((lock) => lock.signal.reason?.message).filter(Boolean)).toEqual([])
        expect(await Promise.all(held.map((lock) => lock.release()))).not.toContain(false)
        for (const next of await Promise.all(waiting)) expect(next.isHeld()).toBe(true)
      } finally {
        node.thaw?.()
        node.heal()
        await Promise.allSettled(opened.map((locks) => locks.close()))
      }
    })
  })
})
