/** Which ticks of a schedule run. schedules.e2e.test.ts has the cases that need running workers. */
import { sql } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { advance } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { INTERNALS } from '../../../src/core/validation/private-keys.ts'
import { freshShop, record } from '../messages/shop.ts'

const by = { actor: 'ada' }
const [HOUR, DAY] = [3_600_000, 86_400_000]
const dailyIn = (hours: number) => `0 ${new Date(Date.now() + hours * HOUR).getUTCHours()} * * *`

describe.each(inThisRun(storeKinds))('schedules on %s', (kind) => {
  // Two things prevent a second run: the schedule's row is locked and advanced, and a run's id contains its tick. This
  // test rewinds the row, to check that the id alone is enough.
  it("does not run a tick twice if the schedule's stored next run time moves back to that tick", async () => {
    const { hf, effects } = await freshShop(kind)
    const { store } = hf[INTERNALS]
    const worker = hf.worker([hf.cron('mail', dailyIn(12), (tx) => record(tx, 'mail'))])
    await advance(worker, DAY)
    await store.execute(sql`
      update ${store.table('work_schedule')}
      set next_at_ms = last_tick_ms, last_tick_ms = last_tick_ms - 1000`)
    await worker.drain()
    expect(await effects()).toEqual(['mail'])
  })

  it.each([
    ['expression', dailyIn(3), 'UTC'],
    ['time zone', dailyIn(12), 'Asia/Tokyo'],
  ])(
    'a schedule whose %s has changed does not catch up on ticks from before the deploy',
    async (_, cron, timezone) => {
      const { hf, effects } = await freshShop(kind)
      await advance(hf.worker([hf.cron('mail', dailyIn(12), (tx) => record(tx, 'old'))]), 6 * HOUR)
      const worker = hf.worker([hf.cron('mail', cron, (tx) => record(tx, 'new'), { timezone })])
      await worker.drain()
      expect(await effects()).toEqual([])
      await advance(worker, DAY)
      expect(await effects()).toEqual(['new'])
    },
  )

  it('runs only the latest missed tick after a long run, and after a pause', async () => {
    const { hf } = await freshShop(kind)
    const admin = createAdmin(hf)
    const ticks: number[] = []
    const sweep = hf.saga('sweep', async (s, tick: Date) => {
      if ((await s.step('note', () => ticks.push(tick.getTime()))) === 1) await s.sleep('slow', 2.5 * DAY)
    })
    const worker = hf.worker([hf.cron('daily', dailyIn(12), sweep)])
    for (let day = 0; day < 4; day++) await advance(worker, DAY)
    await admin.run({ action: 'workers.pause', filter: { name: 'sweep' } }, by)
    for (let day = 0; day < 2; day++) await advance(worker, DAY)
    await admin.run({ action: 'workers.resume', filter: { name: 'sweep' } }, by)
    await worker.drain()
    expect(ticks.map((ms) => (ms - Number(ticks[0])) / DAY)).toEqual([0, 3, 5])
  })

  it.each(['failed', 'stuck'] as const)(
    'a %s run does not block later ticks, and cannot be retried while another run is unfinished',
    async (state) => {
      const { hf } = await freshShop(kind)
      const broken = hf.saga('broken', async (s, _: Date) => {
        if (state === 'stuck') {
          await s.pivot('pivot', () => {})
          throw new Error('down')
        }
        await s.step('work', () => Promise.reject(new Error('down')), { retry: { maxAttempts: 1 } })
      })
      const worker = hf.worker([hf.cron('daily', dailyIn(12), broken)])
      for (let day = 0; day < 2; day++) await advance(worker, DAY)
      expect(await createAdmin(hf).run({ action: 'work.retry', filter: { state } }, by)).toMatchObject({
        ids: [expect.any(String)],
        skipped: [{ reason: expect.stringContaining('unfinished run') }],
      })
    },
  )
})
