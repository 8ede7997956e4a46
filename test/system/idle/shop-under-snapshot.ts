/** A worker whose polls use a floor, because a backup keeps an old snapshot open. The Python tests use it too. */
import { createAdmin } from 'holdfast/admin'
import { expect } from 'vitest'
import { LONG_TTL_MS } from '#support/leases'
import { freshDatabase } from '#support/postgres'
import { until } from '#support/wait'
import { openOldSnapshot, Process } from './growth.ts'

export type Shop = Awaited<ReturnType<typeof openShop>>

/** The worker has its own pool, so it only learns of the web process's changes from the store. */
export async function openShop(pollIntervalMs?: number) {
  const { url, drop } = await freshDatabase('migrated')
  const [worker, web] = [new Process(url, 4), new Process(url, 4)]
  const snapshot = await openOldSnapshot(url)
  const begun: string[] = []
  const broken = new Set<string>()
  function define(hf: ReturnType<Process['open']>) {
    const begin = (name: string) => {
      if (broken.has(name)) throw Object.assign(new Error('no such address'), { final: true })
      begun.push(name)
    }
    const mail = hf.job('mail', begin)
    const sync = hf.job('sync', begin, { key: () => 'acme', concurrencyPerKey: 1 })
    const ping = hf.job('ping', () => {})
    const parcel = hf.job('parcel', () => {})
    const order = hf.saga('order', async (s, waitsFor: 'signal' | 'child') => {
      if (waitsFor === 'signal') await s.receive('paid')
      else await s.child('pack', parcel, undefined)
      await s.step('ship', () => begin('item'))
    })
    return { hf, mail, sync, ping, parcel, order }
  }
  const own = define(worker.open())
  await own.hf
    .worker([own.mail, own.sync, own.ping, own.order], {
      parkDelayMs: 0,
      ttlMs: LONG_TTL_MS,
      pollIntervalMs,
    })
    .start()

  const polls = () => worker.sent.filter((text) => text.includes('with fleet'))
  const hasFloor = (poll = '') => poll.includes('poll_at_ms = 0')
  const storeMs = () => web.number('extract(epoch from clock_timestamp()) * 1000')
  const shop = define(web.open())
  return {
    ...shop,
    url,
    admin: createAdmin(shop.hf),
    web,
    begun,
    broken,
    pollsWithoutFloor: () => polls().filter((poll) => !hasFloor(poll)).length,
    /** Waits until the worker polls with a floor that has passed the present time. */
    async raiseFloor() {
      const passedMs = (await storeMs()) + 2_000
      await until(
        async () => {
          const hasPassed = (await storeMs()) > passedMs
          await shop.ping.run(undefined) // makes the worker poll
          return hasPassed && hasFloor(polls().at(-1))
        },
        { intervalMs: 250 },
      )
      expect(begun).toEqual([])
    },
    async [Symbol.asyncDispose]() {
      for (const opened of [worker, web, snapshot]) await opened[Symbol.asyncDispose]()
      await drop()
    },
  }
}

/** Raises the floor, calls `makeDue`, and expects the work "item" to begin by the next poll without a floor. */
export async function expectBeginsInTime(shop: Shop, makeDue: () => Promise<unknown>): Promise<void> {
  await shop.raiseFloor()
  await makeDue()
  const before = shop.pollsWithoutFloor()
  await until(() => shop.begun.includes('item'))
  expect(shop.pollsWithoutFloor() - before).toBeLessThanOrEqual(1)
}
