import { randomUUID } from 'node:crypto'
import { expect, it, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import { describeWith, etcdServer, redisServer, zookeeperServer } from '#support/servers'
import type { LockServer } from './drivers.ts'
import { expectGrowing, tokensIn } from './expectations.ts'
import { startService } from './processes.ts'
import { DATABASES, type Database, oldStore } from './stores.ts'

const TURNS = 10
const TITLE = 'excludes the holders of the other release, and continues its fencing tokens'

it.each(DATABASES)(`a lock in %s ${TITLE}`, (database) => shareLock(database))

const [Redis, etcd, ZooKeeper] = await Promise.all([redisServer(), etcdServer(), zookeeperServer()])
for (const [kind, server] of Object.entries({ Redis, etcd, ZooKeeper }))
  describeWith(server, `a lock in ${kind}`, (url) => {
    it(TITLE, () => shareLock('PostgreSQL', { kind: kind as LockServer['kind'], url }))
  })

async function shareLock(database: Database, lockServer?: LockServer): Promise<void> {
  const store = await oldStore(database)
  const folder = tempFolder('lock')
  onTestFinished(folder.remove)
  const settings = { store: store.url, name: randomUUID(), ...(lockServer && { lockServer }) }

  // The old release holds the lock throughout the migration.
  const previous = await startService('old', settings)
  const tokens = [await previous.acquire()]
  await store.upgrade()
  const next = await startService('new', settings)
  for (const [holder, waiter] of [
    [previous, next],
    [next, previous],
  ] as const) {
    expect(await waiter.isLockFree()).toBe(false)
    const waiting = waiter.acquire()
    await holder.release()
    tokens.push(await waiting)
  }
  await previous.release()

  for (const [stalled, rival] of [
    [previous, next],
    [next, previous],
  ] as const) {
    await stalled.stall()
    await rival.takeOver()
    expect(await stalled.resume()).toBe('STALE_FENCE')
  }

  await Promise.all(
    [previous, next].map(async (service) => {
      for (let turn = 0; turn < TURNS; turn++) await service.useLock(folder.path)
    }),
  )
  await previous.stop()
  await next.useLock(folder.path)
  expect(tokensIn(folder.path)).toHaveLength(2 * TURNS + 1)
  expectGrowing([...tokens.map(BigInt), ...tokensIn(folder.path)])
}
