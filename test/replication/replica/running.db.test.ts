import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, it } from 'vitest'
import { startReplication } from '#support/on-store'
import { freshStore, inThisRun, storeKinds } from '#support/stores'
import { LONG_WAIT_MS } from '#support/time/limits'
import { until } from '#support/wait'
import { createCleanup } from '../../../src/admin/cleanup.ts'
import { memoryBroker } from '../../../src/api/testing/index.ts'
import { deferred } from '../../../src/core/time/deferred.ts'
import { decodeContext, encodeContext } from '../../../src/replication/replica/context.ts'
import { pull, put, read } from './site-actions.ts'
import { openSite, pulledBy, replace, type Site, siteOf } from './world.ts'

const links = (...sites: readonly Site[]) => Object.fromEntries(sites.map((site) => [site.id, site.link]))

describe.each(inThisRun(storeKinds))('a running replica on %s', (kind) => {
  it('sends, receives and confirms a change, and reports its staleness', async () => {
    await using berlin = await openSite('berlin', kind)
    await using oslo = await openSite('oslo', kind)
    await using paris = await openSite('paris', kind)
    await using broker = memoryBroker()
    const start = ({ replica }: Site, ...peers: Site[]) =>
      startReplication(replica, {
        broker,
        peers: links(...peers),
        heartbeatIntervalMs: 100,
        pullIntervalMs: 60_000,
        ttlMs: 20_000,
      })
    await using _berlin = start(berlin, oslo, paris)
    await using _oslo = start(oslo, berlin, paris)
    await using _paris = start(paris, berlin, oslo)
    const change = await berlin.store.transaction((tx) =>
      berlin.replica.put(tx, 'cart', 'k', ['pear'], { confirm: true }),
    )
    const having = await berlin.replica.confirmed(change, { writtenBy: 3, timeoutMs: LONG_WAIT_MS })
    expect(having).toEqual(['berlin', 'oslo', 'paris'])
    expect((await paris.replica.get('cart', 'k')).value).toEqual(['pear'])
    await until(async () =>
      (await berlin.replica.staleness()).peers.every(({ heardAgoMs }) => heardAgoMs !== null),
    )
    await until(async () => (await paris.replica.status()).staleMs !== null)
    expect(await paris.replica.status()).toMatchObject({
      replica: 'paris',
      records: 1,
      tombstones: 0,
      conflicts: 0,
    })
  })

  it('is as stale as its oldest pull from a member', async () => {
    await using berlin = await openSite('berlin', kind)
    await using oslo = await openSite('oslo')
    await using paris = await openSite('paris')
    await using running = startReplication(berlin.replica, { peers: links(oslo, paris) })
    await until(async () => (await berlin.replica.staleness()).staleMs !== null)
    await running.stop()
    await berlin.store.execute(
      "update holdfast_replica_member set pulled_at_ms = pulled_at_ms - 3600000 where replica = 'oslo'",
    )
    expect((await berlin.replica.staleness()).staleMs).toBeGreaterThanOrEqual(3_600_000)
  })

  it('counts its staleness from the start of an exchange, which can miss later writes', async () => {
    await using berlin = siteOf('berlin', await freshStore(kind), ['berlin', 'paris'])
    await using paris = siteOf('paris', await freshStore('sqlite'), ['berlin', 'paris'])
    const written = deferred<number>()
    const link: Site['link'] = {
      async ask(question, options) {
        if (question.ask === 'done') {
          await put(paris, 'k', 'missed')
          written.resolve(Date.now())
          await sleep(100)
        }
        return paris.link.ask(question, options)
      },
    }
    await using running = startReplication(berlin.replica, {
      peers: { paris: link },
      pullIntervalMs: 2_000_000,
    })
    const writtenAtMs = await written.promise
    await until(() => running.stats().pulls === 1)
    expect(await read(berlin, 'k')).toBe('')
    const missingMs = Date.now() - writtenAtMs
    expect((await berlin.replica.staleness()).staleMs).toBeGreaterThanOrEqual(missingMs)
  })

  it('forwards writes and synchronization progress between two members that are not directly connected', async () => {
    await using office = await openSite('berlin', kind)
    await using oslo = await openSite('oslo')
    await using paris = await openSite('paris')
    await put(oslo, 'k', 'pear')
    for (const shop of [oslo, paris, paris, oslo]) await pull(shop, office)
    expect(await read(paris, 'k')).toBe('pear')
    const { staleMs, peers } = await oslo.replica.staleness()
    expect(staleMs).not.toBeNull()
    // oslo must learn how far paris has received its writes, because it can prune tombstones only up to that
    // time.
    expect(peers).toContainEqual(
      expect.objectContaining({ replica: 'paris', hasOursAgoMs: expect.any(Number) }),
    )
  })

  it('catches up without a broker, and fetches only records that differ', async () => {
    await using berlin = await openSite('berlin', kind)
    await using paris = await openSite('paris', kind)
    for (let i = 0; i < 30; i++) {
      await berlin.store.transaction((tx) => berlin.replica.put(tx, 'cart', `k${i}`, [`${i}`]))
    }
    await replace(berlin, 'cart', 'k0')
    const asked: string[] = []
    const link: Site['link'] = {
      ask: (question, options) => {
        asked.push(question.ask)
        return berlin.link.ask(question, options)
      },
    }
    await using running = startReplication(paris.replica, {
      peers: { berlin: link },
      pullIntervalMs: 2_000_000,
    })
    await until(() => running.stats().pulls === 1)
    expect(await paris.replica.status()).toMatchObject({ records: 29, tombstones: 1 })
    asked.length = 0
    await replace(berlin, 'cart', 'k7', ['new'])
    expect(await running.pull('berlin')).toMatchObject({ merged: 1, refused: 0 })
    expect((await paris.replica.get('cart', 'k7')).value).toEqual(['new'])
    expect(asked.splice(0)).toEqual(['sums', 'done'])
    // Backdate a write, as if it had committed late. The pull must find it even though it is not among the
    // latest changes.
    await replace(berlin, 'cart', 'k8', ['late'])
    await replace(berlin, 'cart', 'k9', ['new'])
    await berlin.store.execute("update holdfast_replica_record set changed_at_ms = 1 where record_key = 'k8'")
    expect(await running.pull('berlin')).toMatchObject({ merged: 2, refused: 0 })
    expect((await paris.replica.get('cart', 'k8')).value).toEqual(['late'])
    expect(asked).toEqual(['sums', 'states', 'done'])
    expect(await berlin.replica.staleness()).toMatchObject({
      peers: [{ replica: 'oslo' }, { replica: 'paris', hasOursAgoMs: expect.any(Number) }],
    })
  })

  it('reports an unknown outcome if too few members confirm a write', async () => {
    await using berlin = await openSite('berlin', kind)
    const change = await berlin.store.transaction((tx) =>
      berlin.replica.put(tx, 'cart', 'k', [], { confirm: true }),
    )
    await expect(berlin.replica.confirmed(change, { writtenBy: 2, timeoutMs: 50 })).rejects.toMatchObject({
      code: 'REPLICA_NOT_CONFIRMED',
      outcome: 'unknown',
      details: { members: ['berlin'] },
    })
    expect(await berlin.replica.confirmed(change, { writtenBy: 1 })).toEqual(['berlin'])
    await expect(berlin.replica.confirmed(change, { writtenBy: 4 })).rejects.toMatchObject({
      code: 'CONFIG_INVALID',
    })
  })

  it('reports a failing peer and keeps working', async () => {
    await using berlin = await openSite('berlin', kind)
    const link = { ask: async () => ({ replica: 'paris', atMs: 1, sums: ['?'] }) }
    await using running = startReplication(berlin.replica, {
      peers: { paris: link },
      pullIntervalMs: 2_000_000,
    })
    await expect(running.pull('paris')).rejects.toMatchObject({ code: 'PAYLOAD_INVALID' })
    const down = { ask: () => Promise.reject(new Error('down')) }
    await using other = startReplication(berlin.replica, {
      peers: { paris: down },
      pullIntervalMs: 2_000_000,
    })
    await expect(other.pull('paris')).rejects.toMatchObject({ code: 'REPLICA_PEER_UNAVAILABLE' })
    await berlin.store.transaction((tx) => berlin.replica.put(tx, 'cart', 'k', ['still']))
    expect((await berlin.replica.get('cart', 'k')).value).toEqual(['still'])
  })

  it('stops even if a peer does not respond', async () => {
    await using berlin = await openSite('berlin', kind)
    const ask = (): Promise<never> => new Promise(() => void running.stop())
    const running = startReplication(berlin.replica, { peers: { paris: { ask } } })
    await running.done
  })

  it('reports a timeout if a request to a peer never settles', async () => {
    await using berlin = await openSite('berlin', kind)
    const ask = (): Promise<never> => new Promise(() => {})
    await using running = startReplication(berlin.replica, { peers: { paris: { ask } }, pullTimeoutMs: 300 })
    await until(() => running.health().lastError?.includes('TimeoutError'))
  })

  it('prunes more old confirmations than one batch holds', async () => {
    await using berlin = await openSite('berlin', kind)
    const rows = Array.from({ length: 1_200 }, (_, i) => `('c${i}', 'paris', 1)`)
    await berlin.store.execute(
      `insert into holdfast_replica_ack values ${rows}, ('c0', 'oslo', ${Date.now()})`,
    )
    while (await createCleanup(berlin.store).run());
    await expect
      .poll(() => berlin.store.read('select replica from holdfast_replica_ack'))
      .toEqual([{ replica: 'oslo' }])
  })

  it.each([
    ['customer', 'refuse'],
    ['customer', 'sibling'],
    ['cart', 'sibling'],
  ] as const)(
    'a put with an outdated context does not recreate a deleted %s, even after pruning (onStale: %s)',
    async (name, onStale) => {
      await using berlin = await openSite('berlin', kind)
      await using oslo = await openSite('oslo')
      const { store, replica } = berlin
      const put = (context?: string) =>
        store.transaction((tx) => replica.put(tx, name, 'k', [], { context, onStale }))
      const { context } = await put()
      await replace(berlin, name, 'k')
      await expect(put(context)).rejects.toMatchObject({ code: 'REPLICA_STALE_CONTEXT' })

      await store.execute('update holdfast_replica_record set changed_at_ms = 1')
      for (const from of ['oslo', 'paris']) await replica.answer(pulledBy(from, Date.now() - 60_000))
      await using running = startReplication(replica, { peers: links(oslo) })
      await running.ready
      await createCleanup(store).run()
      expect(await replica.status()).toMatchObject({ tombstones: 0 })
      await expect(put(context)).rejects.toMatchObject({ code: 'REPLICA_STALE_CONTEXT' })
      const absent = await replica.get(name, 'k')
      expect(absent.exists).toBe(false)
      await put(absent.context)
    },
  )

  it("recreates a deleted record if the write's context includes the deletion, even if it also includes pruned writes", async () => {
    await using berlin = await openSite('berlin', kind)
    const { store, replica } = berlin
    const record = { collection: 'customer', key: 'k' }
    await store.transaction((tx) => replica.put(tx, 'customer', 'k', { name: 'Ann' }))
    await store.transaction((tx) => replica.delete(tx, 'customer', 'k'))
    // Simulate a context from a replica that has not yet pruned an earlier record with this key. That context
    // still includes the writes that oslo made to the earlier record.
    await store.execute("insert into holdfast_replica_member (replica, count_floor) values ('oslo', 2)")
    const deleted = decodeContext(record, (await replica.get('customer', 'k')).context)
    const context = encodeContext(record, { past: new Map(deleted.past).set('oslo', 2) })
    await store.transaction((tx) => replica.put(tx, 'customer', 'k', { name: 'Ann' }, { context }))
    expect((await replica.get('customer', 'k')).exists).toBe(true)
  })

  it('prunes a tombstone after all members have pulled it, and ignores an old message', async () => {
    await using berlin = await openSite('berlin', kind)
    await using oslo = await openSite('oslo', kind)
    await using paris = await openSite('paris', kind)
    await berlin.store.transaction((tx) => berlin.replica.put(tx, 'cart', 'k', ['old']))
    const [old] = await berlin.sent()
    for (const site of [oslo, paris]) await site.receive(old)
    await replace(berlin, 'cart', 'k')
    // Pretend that the record was deleted two days ago.
    await berlin.store.execute('update holdfast_replica_record set changed_at_ms = changed_at_ms - 172800000')
    const start = ({ replica }: Site, peer: Site) =>
      startReplication(replica, { peers: links(peer), pullIntervalMs: 2_000_000 })
    await using pruning = startReplication(berlin.replica, {
      peers: links(oslo),
      pullIntervalMs: 2_000_000,
    })
    await using fromOslo = start(oslo, berlin)
    await fromOslo.pull('berlin')
    await sleep(2)
    await pruning.pull('oslo')
    await pruning.ready
    // A former member, which never pulls, must not prevent pruning.
    await berlin.store.execute("insert into holdfast_replica_member (replica) values ('rome')")
    const cleanup = createCleanup(berlin.store)
    await cleanup.run()
    expect(await berlin.replica.status()).toMatchObject({ tombstones: 1 })
    await using fromParis = start(paris, berlin)
    await fromParis.pull('berlin')
    await cleanup.run()
    expect(await berlin.replica.status()).toMatchObject({ tombstones: 0 })
    expect(pruning.stats().pullsFailed).toBe(0)
    // The names of pruned writers do not become peers.
    const { peers } = await berlin.replica.staleness()
    expect(peers.map(({ replica }) => replica)).toEqual(['oslo', 'paris', 'rome'])
    // The other members still have the tombstone, but it does not travel back.
    expect(await pruning.pull('oslo')).toMatchObject({ differing: 1, merged: 0 })

    const late = {
      ...(old as object),
      at: `${(Date.now() - 90_000_000).toString(16).padStart(12, '0')}-0000-berlin`,
    }
    for (const ownMaxAgeMs of [86_400_000, 864_000_000])
      expect(await berlin.receive({ ...late, from: 'paris' }, ownMaxAgeMs)).toBe('too-old')
    expect((await berlin.replica.get('cart', 'k')).exists).toBe(false)

    // The new write's counter is higher than the counters of all pruned writes. Replicas that still have the
    // tombstone therefore accept the write.
    await berlin.store.transaction((tx) => berlin.replica.put(tx, 'cart', 'k', ['new']))
    await fromOslo.pull('berlin')
    expect((await oslo.replica.get('cart', 'k')).values).toEqual([['new']])
  })
})
