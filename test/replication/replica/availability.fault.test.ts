import { describe, expect, it } from 'vitest'
import { startReplication } from '#support/on-store'
import type { StoreKind } from '#support/stores'
import { freshStore } from '#support/stores'
import { until } from '#support/wait'
import { memoryBroker, seededRandom } from '../../../src/api/testing/index.ts'
import { MEMBERS, type Member, openSite, replace, type Site, siteOf } from './world.ts'

const KINDS: readonly StoreKind[] = ['sqlite', 'postgres']

describe.each(KINDS)('three replicas on %s', (kind) => {
  it.each(MEMBERS)(
    'keep working after the replica %s is lost, and lose no write that two members confirmed',
    async (victim) => {
      await using broker = memoryBroker()
      await using berlin = await openSite('berlin', kind)
      await using oslo = await openSite('oslo', kind)
      await using paris = await openSite('paris', kind)
      const sites = [berlin, oslo, paris]
      const gone = new Set<Member>()
      const linkTo = (site: Site): Site['link'] => ({
        ask: (question, options) =>
          gone.has(site.id) || gone.has(question.from as Member)
            ? Promise.reject(new Error('gone'))
            : site.link.ask(question, options),
      })
      const start = ({ replica, id }: Site) =>
        startReplication(replica, {
          broker,
          peers: Object.fromEntries(
            sites.filter((site) => site.id !== id).map((site) => [site.id, linkTo(site)]),
          ),
          pullIntervalMs: 100,
          heartbeatIntervalMs: 200,
          ttlMs: 20_000,
        })
      const running = new Map(sites.map((site) => [site.id, start(site)]))
      const random = seededRandom(11)
      const confirmed: string[] = []
      const write = async (i: number, among: readonly Site[]): Promise<void> => {
        const { store, replica } = among[Math.floor(random() * among.length)] as Site
        const change = await store.transaction((tx) =>
          replica.put(tx, 'cart', `k${i}`, [`v${i}`], { confirm: true }),
        )
        await replica.confirmed(change, { writtenBy: 2, timeoutMs: 120_000 })
        confirmed.push(`k${i}`)
      }
      try {
        await Promise.all(Array.from({ length: 12 }, (_, i) => write(i, sites)))
        // Simulate the loss of the process and its disk: the victim never responds again.
        gone.add(victim)
        await running.get(victim)?.stop({ drainTimeoutMs: 0 })
        const left = sites.filter((site) => site.id !== victim)
        const before = Date.now()
        await Promise.all(Array.from({ length: 12 }, (_, i) => write(100 + i, left)))
        for (const { replica } of left) {
          await until(async () => {
            const found = await Promise.all(confirmed.map((key) => replica.get('cart', key)))
            return found.every(({ exists }) => exists)
          })
          const absentMs = Date.now() - before
          const { peers, staleMs } = await replica.staleness()
          const lost = peers.find((peer) => peer.replica === victim)
          // The staleness must be at least the time since the victim was lost.
          expect(staleMs ?? Number.POSITIVE_INFINITY).toBeGreaterThanOrEqual(absentMs - 1_000)
          expect(lost).toMatchObject({ replica: victim })
        }
      } finally {
        for (const handle of running.values()) await handle.stop()
      }
    },
  )
})

it('a disconnected replica catches up after it reconnects', async () => {
  await using berlin = await openSite('berlin', 'sqlite')
  await using paris = await openSite('paris', 'sqlite')
  for (let i = 0; i < 20; i++) {
    await berlin.store.transaction((tx) => berlin.replica.put(tx, 'cart', `k${i}`, [`v${i}`]))
    await paris.store.transaction((tx) => paris.replica.put(tx, 'cart', `k${i + 10}`, [`w${i + 10}`]))
  }
  // No broker delivers these changes, so each replica must pull from the other.
  await using fromBerlin = startReplication(paris.replica, {
    peers: { berlin: berlin.link },
    pullIntervalMs: 2_000_000,
  })
  await using fromParis = startReplication(berlin.replica, {
    peers: { paris: paris.link },
    pullIntervalMs: 2_000_000,
  })
  await fromBerlin.pull('berlin')
  await fromParis.pull('paris')
  for (const { replica } of [berlin, paris]) {
    expect((await replica.status()).records).toBe(30)
    expect((await replica.get('cart', 'k15')).values).toEqual([['v15'], ['w15']])
  }
  expect(await fromBerlin.pull('berlin')).toMatchObject({ differing: 0, merged: 0 })
})

it('a replica logs an error if its store has lost its own writes', async () => {
  const errors: string[] = []
  const log = { debug() {}, info() {}, warn() {}, error: (text: string) => void errors.push(text) }
  await using berlin = siteOf('berlin', await freshStore('sqlite'), MEMBERS, log)
  await using paris = await openSite('paris', 'sqlite')
  await berlin.store.transaction((tx) => berlin.replica.put(tx, 'cart', 'k', ['before']))
  for (const message of await berlin.sent()) await paris.receive(message)
  await replace(paris, 'cart', 'k', ['there'])
  await berlin.store.execute('delete from holdfast_replica_record') // simulates restoring an older backup
  const [change] = await paris.sent()
  await berlin.receive(change)
  expect(errors).toEqual([expect.stringContaining('restored from a backup')])
})
