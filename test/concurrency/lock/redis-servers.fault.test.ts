/**
 * Redis servers that evict keys, are demoted, freeze or are cut off.
 * @module-tag slow
 */

import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import { inspect } from 'node:util'
import { createLocks, defineLeader, type Term } from 'holdfast/lock'
import { redisLocks } from 'holdfast/redis'
import { Redis } from 'ioredis'
import { expect, it, onTestFinished, vi } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { describeWith, findBinary, type OwnServer, ownRedis } from '#support/servers'
import { until } from '#support/wait'

const installed = findBinary('redis-server') ? { url: '' } : { missing: 'redis-server is not installed' }

function clientOf(url: string): Redis {
  const client = new Redis(url).on('error', () => {})
  onTestFinished(() => client.disconnect())
  return client
}

async function start(...args: string[]): Promise<OwnServer> {
  const server = (await ownRedis(args)) as OwnServer
  onTestFinished(() => server.kill())
  return server
}

/** An address that leads to the current primary, like the DNS name of a hosted Redis. */
async function addressOf(first: OwnServer) {
  const sockets: Socket[] = []
  const address = {
    primary: first,
    url: '',
    dropPackets: () => sockets.splice(0).map((one) => one.unpipe().pause()),
  }
  const server = createServer((near) => {
    const far = connect(Number(new URL(address.primary.url).port), '127.0.0.1')
    for (const one of [near, far]) {
      sockets.push(one.on('error', () => {}))
      onFinished.push(() => one.destroy())
    }
    near.pipe(far).pipe(near)
  })
  const onFinished: (() => unknown)[] = [() => server.close()]
  onTestFinished(() => void onFinished.map((end) => end()))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return Object.assign(address, { url: `redis://127.0.0.1:${(server.address() as AddressInfo).port}` })
}

describeWith(installed, 'Redis', () => {
  it('warns once of a policy that can evict locks', async () => {
    const client = clientOf((await start()).url)
    for (const [maxmemory, policy, warnings] of [
      ['40mb', 'volatile-lru', [/volatile-lru.*second holder/]],
      ['40mb', 'allkeys-lfu', [/allkeys-lfu.*second holder/]],
      ['40mb', 'noeviction', []],
      ['0', 'allkeys-lru', []],
    ] as const) {
      await client.config('SET', 'maxmemory', maxmemory)
      await client.config('SET', 'maxmemory-policy', policy)
      const log = { warn: vi.fn(), error: vi.fn() }
      await using locks = createLocks({ engine: redisLocks(client), log, fence: false })
      for (const name of ['first', 'second']) await locks.withLock(name, async () => {})
      expect(log.warn.mock.calls.map(String)).toEqual(warnings.map((text) => expect.stringMatching(text)))
    }
  })

  it.for(['demoted', 'frozen', 'cut off'])(
    'keeps held locks and elects a leader again after a failover in which the old primary is %s',
    async (fault) => {
      const [former, next] = await Promise.all([start('--repl-diskless-sync-delay', '0'), start()])
      const portOf = ({ url }: OwnServer) => Number(new URL(url).port)
      const [atFormer, atNext] = [clientOf(former.url), clientOf(next.url)]
      await atNext.replicaof('127.0.0.1', portOf(former))
      const address = await addressOf(former)
      await using opened = await freshHoldfast('sqlite')
      const log = { warn: vi.fn(), error: vi.fn() }
      const open = () => createLocks(opened.hf, { engine: redisLocks(clientOf(address.url)), log })
      await using holder = open()
      await using idle = open()
      await using candidate = open()
      const held = await holder.acquire('held')
      await idle.list()
      const terms: Term[] = []
      async function lead(term: Term) {
        terms.push(term)
        await once(term.signal, 'abort')
      }
      await opened.hf.worker([defineLeader(opened.hf, 'scheduler', lead, { locks: candidate })]).start()
      await until(async () => terms.length === 1 && (await atNext.keys('*lock:*')).length === 2)

      await atNext.replicaof('NO', 'ONE')
      await atNext.del('{holdfast}:lock:election/scheduler') // as if this entry had not been replicated
      address.primary = next
      if (fault === 'demoted') await atFormer.replicaof('127.0.0.1', portOf(next))
      else if (fault === 'cut off') address.dropPackets()
      else process.kill(Number(readFileSync(join(former.folder, 'group'), 'utf8')), 'SIGSTOP')

      const { usableUntilMs } = held
      expect(await (await idle.tryAcquire('free'))?.release()).toBe(true)
      await until(() => terms.length === 2 && (held.usableUntilMs > usableUntilMs || !held.isHeld()))
      expect([held.isHeld(), ...terms.map((term) => term.isHeld())]).toEqual([true, false, true])
      await opened.hf.close()
    },
  )

  it('logs how to fix a connection string that points to a replica', async () => {
    const client = clientOf((await start('--replicaof', '127.0.0.1', '1')).url)
    await using opened = await freshHoldfast('sqlite')
    const log = { warn: vi.fn(), error: vi.fn() }
    await using locks = createLocks(opened.hf, { engine: redisLocks(client), log })
    await expect(locks.acquire('a')).rejects.toThrow('connect to the primary')
    const worker = opened.hf.worker([defineLeader(opened.hf, 'a', async () => {}, { locks })])
    void worker.start().catch(() => {})
    await until(() =>
      /read-only replica/.test(inspect([log.warn.mock.calls, log.error.mock.calls], { depth: 6 })),
    )
    await worker.stop()
  })
})
