/** Shops call their office. Nobody can call a shop, and there is no broker. */

import { setTimeout as sleep } from 'node:timers/promises'
import type { PeerLink } from 'holdfast/replica'
import { describe, expect, it, vi } from 'vitest'
import { type StoreKind, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { openMember } from './http-member.ts'

const members = ['office', 'north', 'south']
const collections = { order: { merge: 'last-writer-wins' } } as const
const open = (id: string, kind: StoreKind = 'sqlite') => openMember(kind, { id, members, collections })
const DAY_MS = 86_400_000

describe.each(storeKinds)(
  'two shop replicas that synchronize only through an office replica on %s',
  (kind) => {
    async function openAll() {
      const [office, north, south] = [await open('office', kind), await open('north'), await open('south')]
      await office.hf.worker([office.replica.replication()]).start()
      const rounds = async (count: number, shops = [north, south]) => {
        for (let round = 0; round < count; round++) for (const shop of shops) await shop.pull(office)
      }
      return { office, north, south, rounds }
    }

    it('a shop delivers its writes, and all members confirm them', async () => {
      const { office, north, south } = await openAll()
      await office.put('order', 'price', 450)
      await north.put('order', 'unconfirmed', 1)
      await north.start(office, { pullIntervalMs: 50 })
      await until(async () => (await office.replica.get('order', 'unconfirmed')).exists)
      const change = await north.put('order', 'confirmed', 2)
      await expect(north.replica.confirmed(change, { writtenBy: 3, timeoutMs: 500 })).rejects.toMatchObject({
        code: 'REPLICA_NOT_CONFIRMED',
      })
      await south.start(office, { pullIntervalMs: 50 })
      expect(await north.replica.confirmed(change, { writtenBy: 3, timeoutMs: 120_000 })).toEqual(members)
      for (const { replica } of [office, north, south]) expect((await replica.status()).records).toBe(3)
    })

    it("a member's staleness is the time since the other shop last synchronized", async () => {
      const { office, north, south, rounds } = await openAll()
      await rounds(2, [north])
      for (const { replica } of [office, north]) expect((await replica.staleness()).staleMs).toBeNull()
      const startedAt = Date.now()
      await rounds(1, [south])
      await south.put('order', 'not sent', 1)
      const writtenAt = Date.now()
      await sleep(300)
      await rounds(3, [north])
      for (const { replica } of [office, north]) {
        const missingMs = Date.now() - writtenAt
        const { staleMs } = await replica.staleness()
        expect(staleMs).toBeGreaterThanOrEqual(missingMs)
        // The bound is loose, because staleness that is relayed by another member is overestimated by the
        // duration of a request.
        expect(staleMs).toBeLessThanOrEqual(2 * (Date.now() - startedAt))
      }
    })

    it("members prune one shop's deleted record only after the other shop has received the deletion", async () => {
      const { office, north, south, rounds } = await openAll()
      const all = [office, north, south]
      const prune = async () => {
        for (const { hf } of all) await hf.worker([]).drain()
        return Promise.all(all.map(async ({ replica }) => (await replica.status()).tombstones))
      }
      const letDaysPass = async () => {
        for (const { query, url } of all) {
          const prefix = `${url.startsWith('sqlite') ? '' : 'holdfast.'}holdfast_replica`
          await query(`update ${prefix}_record set changed_at_ms = changed_at_ms - ${2 * DAY_MS}`)
          const columns = ['pulled_at_ms', 'has_ours_at_ms', 'has_all_at_ms']
          await query(`update ${prefix}_member set ${columns.map((at) => `${at} = ${at} - ${2 * DAY_MS}`)}`)
        }
      }
      await north.put('order', 'k', 1)
      await rounds(3)
      await north.hf.transaction((tx) => north.replica.delete(tx, 'order', 'k'))
      await rounds(1, [north])
      await letDaysPass()
      await rounds(3, [north])
      expect(await prune()).toEqual([1, 1, 0])
      await rounds(1, [south])
      await letDaysPass()
      await rounds(3)
      expect(await prune()).toEqual([0, 0, 0])
      await rounds(2)
      for (const { replica } of all)
        expect(await replica.status()).toMatchObject({ records: 0, tombstones: 0 })
    })

    it('a shop sends only the records that the office lacks, in requests below 100 kB', async () => {
      const { office, north } = await openAll()
      const write = ({ hf, replica }: typeof north, from: number, to: number, size: number) =>
        hf.transaction(async (tx) => {
          for (let n = from; n < to; n++)
            await replica.put(tx, 'order', `${n}`, 'x'.repeat(n % 100 === 0 ? 65_000 : size))
        })
      const sizes: number[] = []
      const link: PeerLink = {
        ask: (question, options) =>
          office.link.ask(question, options).finally(() => sizes.push(JSON.stringify(question).length)),
      }
      const { replication } = await north.start({ id: 'office', link }, { pullIntervalMs: 2_000_000 })
      await until(() => replication.stats().pulls === 1)
      await write(north, 0, 1_000, 300)
      expect(await replication.pull('office')).toMatchObject({ sent: 1_000, merged: 0, refused: 0 })
      await write(north, 0, 30, 1)
      await write(office, 20, 60, 2)
      expect(await replication.pull('office')).toMatchObject({ sent: 30, merged: 40, refused: 0 })
      expect(await replication.pull('office')).toMatchObject({ differing: 0 })
      expect(Math.max(...sizes)).toBeLessThan(100_000)
    })
  },
)

describe('a member is not healthy', () => {
  it('while no peer contacts it', async () => {
    const [office, north] = [await open('office'), await open('north')]
    const worker = office.hf.worker([office.replica.replication({ pullIntervalMs: 50 })])
    await worker.start()
    await until(() => worker.health().state === 'waiting')
    expect(office.warnings).toEqual([expect.stringContaining('could not deliver writes to another member')])
    await north.start(office, { pullIntervalMs: 50 })
    await until(() => worker.health().state === 'working')
  })

  it('while its peer rejects its writes', async () => {
    const [office, north] = [await open('office'), await open('north')]
    {
      using _ahead = vi.spyOn(Date, 'now').mockReturnValue(Date.now() + DAY_MS)
      await north.put('order', 'k', 1)
    }
    const { worker, replication } = await north.start(office, { pullIntervalMs: 50 })
    expect(await replication.pull('office')).toMatchObject({ refused: 1 })
    await until(() => worker.health().state === 'waiting')
    expect((await office.replica.staleness()).peers[0]).toMatchObject({ replica: 'north', pulledAgoMs: null })
  })
})

it('a write that is made during an exchange reaches the peer in that exchange', async () => {
  const [office, north] = [await open('office'), await open('north')]
  const write = vi.fn(() => north.put('order', 'k', 1))
  const link: PeerLink = {
    async ask(question, options) {
      if (write.mock.calls.length === 0) await write()
      return office.link.ask(question, options)
    },
  }
  await north.pull({ id: 'office', link })
  expect((await office.replica.get('order', 'k')).exists).toBe(true)
})
