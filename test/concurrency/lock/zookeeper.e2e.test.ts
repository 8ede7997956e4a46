import { connect, createServer, type Socket } from 'node:net'
import { promisify } from 'node:util'
import { zookeeperLocks } from 'holdfast/zookeeper'
import zookeeper from 'node-zookeeper-client'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { locksOn } from '#support/on-store'
import { describeWith, zookeeperServer } from '#support/servers'
import { until } from '#support/wait'
import { describeLockContract } from '../../contracts/lock.ts'

const kit = { describe, it, expect, beforeEach, afterEach }
/** The session timeout. It must exceed the test server's minimum, which is twice its `tickTime`. */
const SESSION_MS = 2_000

describeWith(await zookeeperServer(), 'ZooKeeper', (url) => {
  const open = () => zookeeper.createClient(url, { sessionTimeout: SESSION_MS })

  describeLockContract(
    kit,
    'zookeeper',
    async () => ({
      async open() {
        const engine = zookeeperLocks(open)
        await engine.list({ limit: 1 }) // connects, so that the session's timeout is known
        return engine
      },
      async deleteEntries(name) {
        const client = open()
        client.connect()
        const parent = `/holdfast/locks/n-${encodeURIComponent(name)}`
        const [node] = await promisify<string, string[]>(client.getChildren.bind(client) as never)(parent)
        await promisify<string, void>(client.remove.bind(client) as never)(`${parent}/${node}`)
        client.close()
      },
      dispose: async () => {},
    }),
    { ttlMs: SESSION_MS, tooShortMs: SESSION_MS - 1, rounds: 6, endsUnrenewed: false },
  )

  it('leaves no watch behind if the predecessor of a waiter has just left', async () => {
    const clients: object[] = []
    const connect = () => {
      const client = open()
      clients.push(client)
      return client
    }
    await using first = locksOn(zookeeperLocks(connect))
    await using second = locksOn(zookeeperLocks(connect))
    const takeTurns = async (locks: typeof first, name: string) => {
      for (let turn = 0; turn < 12; turn++) await (await locks.acquire(name, { ttlMs: 60_000 })).release()
    }
    const names = Array.from({ length: 10 }, (_, n) => `watches-${process.pid}-${n}`)
    await Promise.all([first, second].flatMap((locks) => names.map((name) => takeTurns(locks, name))))
    // The driver sends all these watches again when it reconnects.
    const watchesOf = (client: object): string[] => {
      const { watcherManager } = Object(client).connectionManager
      return [...watcherManager.getExistenceWatcherPaths(), ...watcherManager.getDataWatcherPaths()]
    }
    await expect.poll(() => clients.flatMap(watchesOf)).toEqual([])
  })

  it('recovers if the connection is lost in the middle of a packet', async () => {
    let cutNext = false
    await using proxy = await proxyTo(url, (bytes, near) => {
      if (!cutNext) return void near.write(bytes)
      cutNext = false
      near.end(bytes.subarray(0, 6))
    })
    await using locks = locksOn(zookeeperLocks(proxy.open))
    await (await locks.acquire('before', { ttlMs: 60_000 })).release()
    for (let round = 0; round < 3; round++) {
      cutNext = true
      await until(async () => {
        const lock = await locks
          .acquire('after', { ttlMs: 60_000, waitTimeoutMs: 2_000 })
          .catch(() => undefined)
        await lock?.release().catch(() => {})
        return lock !== undefined && !cutNext
      })
    }
  })

  it('recovers if connections are lost in the middle of the handshake', async () => {
    let cuts = 3
    await using proxy = await proxyTo(url, (bytes, near) => {
      if (cuts === 0) return void near.write(bytes)
      cuts -= 1
      near.end(bytes.subarray(0, 6))
    })
    await using locks = locksOn(zookeeperLocks(proxy.open))
    const lock = await locks.acquire('greeted', { ttlMs: 60_000 })
    expect(lock.ttlMs).toBe(SESSION_MS)
    expect(await lock.release()).toBe(true)
  })

  it('ignores a late handshake and does not reconnect if it is closed while connecting', async () => {
    let handshake: (() => void) | undefined
    await using proxy = await proxyTo(url, (bytes, near) => {
      handshake = () => near.write(bytes)
    })
    const locks = locksOn(zookeeperLocks(proxy.open))
    const asking = locks
      .acquire('never', { ttlMs: 60_000, waitTimeoutMs: 500 })
      .catch((error: unknown) => error)
    await until(async () => handshake !== undefined, { what: 'the handshake' })
    const closed = locks.engine.close()
    handshake?.()
    await closed
    expect(await asking).toMatchObject({ code: 'LOCK_ENGINE_UNUSABLE', outcome: 'unknown' })
    await until(async () => proxy.connections() === 0, { what: 'the end of the connections' })
  })

  it('works with the defaults of Holdfast and of the client, on the first request and on later ones', async () => {
    await using locks = locksOn(zookeeperLocks(() => zookeeper.createClient(url)))
    for (const name of ['first', 'second']) expect(await locks.withLock(name, () => 'held')).toBe('held')
  })

  it('reports the session timeout as the granted ttlMs', async () => {
    await using locks = locksOn(zookeeperLocks(open))
    await using lock = await locks.acquire('granted', { ttlMs: 60_000 })
    expect(lock.ttlMs).toBe(SESSION_MS)
    await expect(locks.acquire('x', { ttlMs: SESSION_MS - 1 })).rejects.toMatchObject({
      code: 'CONFIG_INVALID',
    })
  })

  it('rejects a ttlMs below the negotiated session timeout, even on the first request', async () => {
    const fresh = zookeeperLocks(() => zookeeper.createClient(url, { sessionTimeout: 10 }))
    await using locks = locksOn(fresh)
    await expect(locks.acquire('x', { ttlMs: 50 })).rejects.toMatchObject({ code: 'CONFIG_INVALID' })
  })
})

/** Starts a TCP proxy that passes the server's bytes to `answer`, which can forward or drop them. */
async function proxyTo(url: string, answer: (bytes: Buffer, near: Socket) => void) {
  const [host = '', port] = url.split(':')
  const ends = new Set<Socket>()
  const proxy = createServer((near) => {
    const far = connect(Number(port), host)
    for (const [end, other] of [
      [near, far],
      [far, near],
    ] as const) {
      ends.add(end)
      end.on('error', () => {})
      end.on('close', () => {
        ends.delete(end)
        other.destroy()
      })
    }
    near.pipe(far)
    far.on('data', (bytes: Buffer) => answer(bytes, near))
  })
  await new Promise<void>((resolve) => proxy.listen(0, '127.0.0.1', resolve))
  const { port: at } = proxy.address() as { port: number }
  return {
    open: () => zookeeper.createClient(`127.0.0.1:${at}`, { sessionTimeout: SESSION_MS }),
    connections: () => ends.size,
    async [Symbol.asyncDispose]() {
      for (const end of ends) end.destroy()
      proxy.close()
    },
  }
}
