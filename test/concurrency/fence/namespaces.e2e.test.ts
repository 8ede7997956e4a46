/** The fence's row names one lock, and not just a name in one kind of engine. */
import { randomUUID } from 'node:crypto'
import { type Holdfast, type OwnTransaction, outside } from 'holdfast'
import { createLocks, type Locks } from 'holdfast/lock'
import { expect, it, onTestFinished, vi } from 'vitest'
import {
  describeWith,
  etcdServer,
  type OwnServer,
  ownEtcd,
  ownZookeeper,
  redisServer,
  zookeeperServer,
} from '#support/servers'
import { storeKinds } from '#support/stores'
import { debit, openAccount } from '../lock/account.ts'
import { type EngineAt, openEngine } from './engines.ts'

const STALE = { code: 'STALE_FENCE' }

function locksIn(hf: Holdfast<OwnTransaction>, at: EngineAt, namespace: string): Locks {
  const { engine, close } = openEngine(at, namespace)
  const locks = createLocks(hf, { engine })
  onTestFinished(() => locks.close().finally(close))
  return locks
}

const [Redis, etcd, ZooKeeper] = await Promise.all([redisServer(), etcdServer(), zookeeperServer()])
for (const [kind, server] of Object.entries({ Redis, etcd, ZooKeeper }))
  describeWith(server, kind, (url) => {
    const at = { kind, url } as EngineAt

    it.for(storeKinds)('fences each of several locks with one name separately, on %s', async (store) => {
      const { hf, locks: inStore, balance } = await openAccount(store)
      const all = [locksIn(hf, at, randomUUID()), locksIn(hf, at, randomUUID()), inStore]
      const useOthers = (locks: Locks) =>
        outside(async () => {
          for (const other of all)
            if (other !== locks) await other.withLock('account', () => hf.transaction(debit))
        })
      for (const locks of all)
        await locks.withLock('account', async () => {
          await useOthers(locks)
          await hf.transaction(debit)
          await outside(() => locks.forceRelease('account').then(() => locks.withLock('account', () => {})))
          await useOthers(locks)
          await expect(hf.transaction(debit)).rejects.toMatchObject(STALE)
        })
      expect(await balance()).toBe(100 - 3 * 5)
    })

    if (kind === 'Redis') return
    it('lets the first holder on a recreated server commit, and rejects the last one of the old server', async () => {
      const { hf, balance } = await openAccount()
      const before = locksIn(hf, at, 'recreated')
      for (let n = 0; n < 20; n++) await before.withLock('account', () => {})
      const empty = (await (kind === 'etcd' ? ownEtcd() : ownZookeeper())) as OwnServer
      const after = locksIn(hf, { ...at, url: empty.url }, 'recreated')
      await before.withLock('account', async (old) => {
        for (const _ of [1, 2])
          await outside(() =>
            after.withLock('account', async ({ token }) => {
              expect(token).toBeLessThan(old.token)
              await hf.transaction(debit)
            }),
          )
        await expect(hf.transaction(debit)).rejects.toMatchObject(STALE)
      })
      expect(await balance()).toBe(98)
    })

    it('goes on acquiring if a recreated server is unavailable when it should confirm the lock', async () => {
      const { hf, balance } = await openAccount()
      const before = locksIn(hf, at, 'interrupted')
      for (let n = 0; n < 20; n++) await before.withLock('account', () => {})
      const empty = (await (kind === 'etcd' ? ownEtcd() : ownZookeeper())) as OwnServer
      const after = locksIn(hf, { ...at, url: empty.url }, 'interrupted')
      const renew = vi.spyOn(after.engine, 'renew').mockRejectedValueOnce(new Error('no reply'))
      await after.withLock('account', () => hf.transaction(debit))
      expect(renew.mock.settledResults[0]?.type).toBe('rejected')
      expect(await balance()).toBe(99)
    })
  })

it('requires hf with an engine, unless the locks protect no database', () => {
  const { engine } = openEngine({ kind: 'ZooKeeper', url: '' }, 'unused')
  expect(() => createLocks({ engine } as never)).toThrow(/pass hf, .* add fence: false/)
  expect(createLocks({ engine, fence: false }).engine).toBe(engine)
})
