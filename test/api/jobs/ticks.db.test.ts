/** A nightly payout needs its business date, even if it runs late. */
import { advance } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { inThisRun, storeKinds } from '#support/stores'

describe.each(inThisRun(storeKinds))('on %s', (kind) => {
  it("gives a schedule's run its tick, and other work none", async () => {
    await using db = await freshHoldfast(kind)
    const { hf } = db
    const seen = new Map<string, string | undefined>()
    const note = (id: string, tick: Date | undefined) => void seen.set(id, tick?.toISOString())
    const payout = hf.job('payout', (_: unknown, { id, tick }) => note(id, tick))
    const close = hf.saga('close', (s) => s.step('note', () => note(s.sagaId, s.tick)))
    const yearly = { id: '42', cron: '30 2 1 1 *' }
    await payout.schedule(hf, undefined, yearly)
    await close.schedule(hf, undefined, yearly)
    await payout.start(hf, undefined, { id: 'ada@2020-01-01T00:00:00.000Z' })
    const worker = hf.worker([payout, close, hf.cron('all', yearly.cron, payout)])
    await worker.drain()
    await advance(worker, 366 * 86_400_000)

    const tick = seen.get([...seen.keys()].find((id) => id.startsWith('all@')) as string)
    expect(tick).toMatch(/-01-01T02:30:00.000Z$/)
    expect(Object.fromEntries(seen)).toMatchObject({
      'ada@2020-01-01T00:00:00.000Z': undefined,
      [`payout/42@${tick}`]: tick,
      [`close/42@${tick}`]: tick,
    })
  })
})
