/**
 * Tests the overflow of two 32-bit counters: ZooKeeper's sequence number for child nodes, and its client's
 * request id.
 */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface, type Interface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { createLocks } from 'holdfast/lock'
import { zookeeperLocks } from 'holdfast/zookeeper'
import zookeeper from 'node-zookeeper-client'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import type { Foreign } from '#support/foreign'
import { describeWith, ZOOKEEPER_JAR, zookeeperServer } from '#support/servers'
import { until } from '#support/wait'

describeWith(await zookeeperServer(), 'ZooKeeper', () => {
  let folder: ReturnType<typeof tempFolder>
  let server: ChildProcessWithoutNullStreams
  let lines: Interface
  let port: string
  beforeAll(async () => {
    folder = tempFolder('zookeeper')
    const source = fileURLToPath(new URL('fixtures/CountingServer.java', import.meta.url))
    const flags = ['-Xmx128m', '-XX:TieredStopAtLevel=1', '-Dzookeeper.forceSync=no', '-cp', ZOOKEEPER_JAR]
    server = spawn('java', [...flags, source, folder.file('data')])
    let stderr = ''
    server.stderr.on('data', (text) => {
      stderr += text
    })
    lines = createInterface(server.stdout)
    const failed = once(server, 'close').then(() =>
      Promise.reject(new Error(`ZooKeeper has ended: ${stderr}`)),
    )
    ;[port] = await Promise.race([once(lines, 'line'), failed])
  })
  afterAll(async () => {
    if (server.kill('SIGKILL')) await once(server, 'exit')
    folder.remove()
  })

  function open(onClient?: (client: Foreign) => void) {
    const engine = zookeeperLocks(() => {
      const client = zookeeper.createClient(`127.0.0.1:${port}`)
      onClient?.(client)
      return client
    })
    const locks = createLocks({ engine, fence: false })
    onTestFinished(() => locks.close())
    return locks
  }

  it('has one holder at a time, and serves every request, when the sequence numbers of a busy lock run out', async () => {
    const locks = open()
    const first = await locks.acquire('busy')
    server.stdin.write('/holdfast/locks/n-busy\n')
    await once(lines, 'line')
    let [inside, most] = [0, 0]
    const tokens: bigint[] = []
    const loops = Array.from({ length: 6 }, async () => {
      const own = open()
      for (let turn = 0; turn < 5; turn++)
        await own.withLock('busy', async ({ token }) => {
          tokens.push(token)
          most = Math.max(most, ++inside)
          await sleep(20)
          inside--
        })
    })
    await until(async () => ((await locks.show('busy'))?.waiters.length ?? 0) >= 2)
    await first.release()
    await Promise.all(loops)
    expect(most).toBe(1)
    expect(tokens).toEqual(tokens.toSorted((a, b) => Number(a - b)))
  })

  it('continues after 2^31 requests of one client', async () => {
    const locks = open((client) => {
      client.connectionManager.xid = 2 ** 31 - 3
    })
    for (let turn = 0; turn < 3; turn++) expect(await locks.withLock('a', () => turn)).toBe(turn)
  })
})
