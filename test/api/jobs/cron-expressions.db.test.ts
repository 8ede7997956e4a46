import { createAdmin } from 'holdfast/admin'
import { advance } from 'holdfast/testing'
import { expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'

const HOUR = 3_600_000

/** Returns the next two moments at which the zone's clocks change, at least two days from now. */
function nextChanges(timeZone: string): number[] {
  const offsetAt = (ms: number) =>
    new Date(ms).toLocaleString('en', { timeZone, timeZoneName: 'longOffset' }).split('GMT')[1]
  const changes: number[] = []
  for (let day = (Math.ceil(Date.now() / HOUR) + 48) * HOUR; changes.length < 2; day += 24 * HOUR) {
    if (offsetAt(day) === offsetAt(day + 24 * HOUR)) continue
    let atMs = day
    while (offsetAt(atMs) === offsetAt(day)) atMs += HOUR
    changes.push(atMs)
  }
  return changes
}

it.each([
  ['Europe/Berlin', { '0 2,14 * * *': 1, '0 2 * * *': 1, '0 * * * *': 5 }],
  ['America/Santiago', { '0 0,12 * * *': 1, '0 11,23 * * *': 1 }],
])(
  'runs each fixed time once when the clocks change in %s, and an hourly schedule every hour',
  async (timezone, runs) => {
    await using db = await freshHoldfast('sqlite')
    const ticks: [cron: string, atMs: number][] = []
    const worker = db.hf.worker(
      Object.keys(runs).map((cron, i) =>
        db.hf.cron(`payout ${i}`, cron, (_tx, tick) => void ticks.push([cron, +tick]), { timezone }),
      ),
    )
    await worker.drain()
    let skippedMs = 0
    for (const changeMs of nextChanges(timezone)) {
      for (let hour = -3; hour <= 2; hour++) {
        const ms = changeMs + hour * HOUR + 60_000 - (Date.now() + skippedMs)
        skippedMs += ms
        await advance(worker, ms)
      }
      const around = ticks.filter(([, atMs]) => Math.abs(atMs - changeMs) <= 2 * HOUR)
      const counts = Object.keys(runs).map((cron) => [cron, around.filter(([one]) => one === cron).length])
      expect(Object.fromEntries(counts)).toEqual(runs)
    }
  },
)

it('accepts a step with a start, and says why it rejects an expression', async () => {
  await using db = await freshHoldfast('sqlite')
  const define = (cron: string, timezone = 'UTC') => db.hf.cron('report', cron, () => {}, { timezone })
  expect(() => define('61 * * * *')).toThrow(/"61 \* \* \* \*": Invalid value for minute/)
  expect(() => define('0 0 30 2 *')).toThrow('no tick in the future')
  expect(() => define('0 12 * * ? *')).toThrow('the first is the seconds')
  expect(() => define('0 0 * * *', 'Mars/Olympus')).toThrow('cannot read the timezone "Mars/Olympus"')
  await db.hf.worker([define('5/15 * * * *')]).drain()
  const [schedule] = (await createAdmin(db.hf).schedules()) ?? []
  expect(new Date(schedule?.nextAtMs ?? 0).getUTCMinutes() % 15).toBe(5)
})

it('lists a schedule that this process cannot read, without a next tick', async () => {
  await using db = await freshHoldfast('sqlite')
  const digest = db.hf.job('digest', (_: string) => {})
  for (const id of ['ada', 'bob']) await digest.schedule(db.hf, id, { id, cron: '0 8 * * *' })
  await db.query("update holdfast_work_schedule set timezone = 'Mars/Olympus' where name = 'digest/ada'")
  expect(await createAdmin(db.hf).schedules()).toMatchObject([
    { nextAtMs: null },
    { nextAtMs: expect.any(Number) },
  ])
})
