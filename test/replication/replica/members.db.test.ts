/** Replicas that exchange changes only by pulls, as an application sets them up. */

import { silentLog } from 'holdfast'
import { createReplica, defineCollection } from 'holdfast/replica'
import { describe, expect, it, onTestFinished } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { inThisRun, storeKinds } from '#support/stores'
import { LONG_WAIT_MS } from '#support/time/limits'
import { until } from '#support/wait'
import { holdfast as command } from '../../cli/run.ts'

interface Peer {
  readonly id: string
  readonly link: { ask(request: object): Promise<object> }
}

describe.each(inThisRun(storeKinds))('members on %s', (kind) => {
  async function open(id: string, members: string[]) {
    const opened = await freshHoldfast(kind, { log: silentLog })
    onTestFinished(() => opened[Symbol.asyncDispose]() as Promise<void>)
    const { hf, url } = opened
    const collections = { customer: defineCollection<number>({ merge: 'last-writer-wins' }) }
    const replica = createReplica(hf, { id, members, collections, set: 'shops' })
    const member = {
      id,
      replica,
      isDown: false,
      link: {
        ask: async (request: object): Promise<object> =>
          member.isDown ? Promise.reject(new Error('down')) : replica.answer(request),
      },
      put: (value: number) => hf.transaction((tx) => replica.put(tx, 'customer', 'ann', value)),
      delete: () => hf.transaction((tx) => replica.delete(tx, 'customer', 'ann')),
      get: async () => (await replica.get('customer', 'ann')).value,
      status: () => command(['replicas', 'status', '--store', url, '--max-stale-ms', '600000', '--json']),
      async start(peers: Peer[], declared = replica) {
        const links = Object.fromEntries(peers.map((peer) => [peer.id, peer.link]))
        const replication = declared.replication({ peers: links, pullIntervalMs: 100 })
        const worker = hf.worker([replication])
        await worker.start()
        return { ...replication, stop: () => worker.stop() }
      },
      async pull(peer: Peer): Promise<void> {
        const running = await member.start([peer])
        await running.pull(peer.id)
        await running.stop()
      },
      withMembers: (others: string[]) =>
        createReplica(hf, { id, members: others, collections, set: 'shops' }),
    }
    return member
  }
  const ALL = ['a', 'b', 'c']
  const openThree = async () => [await open('a', ALL), await open('b', ALL), await open('c', ALL)] as const

  it('keep a confirmed deletion if the member that made it is lost', async () => {
    const [a, b, c] = await openThree()
    await a.put(1)
    await c.pull(a)
    const deletion = (await a.delete()) ?? expect.unreachable()
    const pulling = await b.start([a])
    expect(await a.replica.confirmed(deletion, { writtenBy: 2, timeoutMs: LONG_WAIT_MS })).toEqual(['a', 'b'])
    await pulling.stop()
    a.isDown = true
    await b.pull(c)
    await c.pull(b)
    expect([await b.get(), await c.get()]).toEqual([undefined, undefined])
  })

  it('are listed by the command line, even if they are retired or were never reached', async () => {
    const [a, b, c] = await openThree()
    await a.pull(b)
    expect((await a.status()).code).toBe(1)

    await c.pull(a)
    const running = await a.start([b], a.withMembers(['a', 'b']))
    await running.pull('b')
    expect((await a.status()).code).toBe(0)
  })

  it('leave the outbox empty, even after writes that preceded the first start', async () => {
    const [a, b] = [await open('a', ['a', 'b']), await open('b', ['a', 'b'])]
    const backlog = async () => (await a.status()).json().outbox.backlog
    await a.put(0)
    expect(await backlog()).toBe(1)
    const running = await a.start([b])
    await until(async () => (await backlog()) === 0)
    await running.stop()
    for (let n = 1; n <= 20; n++) await a.put(n)
    await b.pull(a)
    expect([await b.get(), await backlog()]).toEqual([20, 0])
  })
})
