/** Tests that a schedule has one pause, whichever of the two actions sets or lifts it. */

import { createAdmin } from 'holdfast/admin'
import { advance } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { freshShop, record } from '../api/messages/shop.ts'
import { holdfast } from '../cli/run.ts'
import { ANN } from './scene.ts'

const DAY_MS = 86_400_000
const filter = { name: 'sweep' }

describe.each(inThisRun(storeKinds))('the pause of a schedule on %s', (kind) => {
  // Each action stores what it stored in 0.1.0, so these cases also cover the pauses of that release.
  it.each([
    [['schedules'], 'schedules'],
    [['schedules'], 'workers'],
    [['workers'], 'schedules'],
    [['workers'], 'workers'],
    [['schedules', 'workers'], 'schedules'],
    [['schedules', 'workers'], 'workers'],
  ] as const)('is shown everywhere after a pause of %j, and ends with %s.resume', async (pauses, resume) => {
    const { hf, effects } = await freshShop(kind)
    const [admin, worker] = [
      createAdmin(hf),
      hf.worker([hf.cron('sweep', '@daily', (tx) => record(tx, 'swept'))]),
    ]
    const shown = async () => [
      (await admin.schedules())?.[0]?.pausedBy,
      (await admin.kinds())?.[0]?.pausedBy,
      (await admin.overview()).paused.map(({ pausedBy }) => pausedBy),
    ]
    await worker.drain()
    for (const pause of pauses) await admin.run({ action: `${pause}.pause`, filter }, ANN)
    await advance(worker, DAY_MS)
    expect([await shown(), await effects()]).toEqual([['ann', 'ann', ['ann']], []])

    expect((await admin.run({ action: `${resume}.resume`, filter }, ANN)).ids).toHaveLength(1)
    await worker.drain()
    expect([await shown(), (await effects())[0]]).toEqual([[null, null, []], 'swept'])
  })

  it('is reported for a schedule that starts a job, and does not lift the pause of that job', async () => {
    const { hf, url } = await freshShop(kind)
    const admin = createAdmin(hf)
    const mail = hf.job('mail', (_tick: Date) => {})
    await hf.worker([hf.cron('sweep', '@daily', mail)]).drain()
    await admin.run({ action: 'schedules.pause', filter }, ANN)
    expect(await admin.overview()).toMatchObject({
      paused: [],
      pausedSchedules: [{ name: 'sweep', pausedBy: 'ann' }],
    })
    expect((await holdfast(['status', '--store', url])).out).toContain('schedule "sweep" is paused by ann')

    await admin.run({ action: 'workers.pause', filter: { name: 'mail' } }, ANN)
    expect(await admin.run({ action: 'schedules.resume', filter }, ANN)).toMatchObject({
      ids: ['sweep'],
      warnings: [expect.stringContaining('"mail" is paused')],
    })
    expect(await admin.schedules()).toMatchObject([{ isPaused: true, pausedBy: null }])
    expect(await admin.run({ action: 'schedules.resume', filter }, ANN)).toMatchObject({
      ids: [],
      skipped: [{ reason: expect.stringContaining('"mail" is paused') }],
    })
  })
})
