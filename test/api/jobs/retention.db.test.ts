import { HoldfastError, silentLog } from 'holdfast'
import { describe, expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { inThisRun, storeKinds } from '#support/stores'

const DAY_MS = 86_400_000

describe.each(inThisRun(storeKinds))('default retention on %s', (kind) => {
  it('keeps a completed job without an id for one day, and other work for 30 days', async () => {
    await using db = await freshHoldfast(kind, { log: silentLog })
    const { hf } = db
    const table = kind === 'postgres' ? 'holdfast.holdfast_work' : 'holdfast_work'
    function work(input: string): void {
      if (input.includes('failed')) throw new Error('on purpose')
      if (input.includes('refused')) throw new HoldfastError('STEP_REFUSED', { reason: 'no' })
    }
    const retry = { maxAttempts: 1 }
    const job = hf.job('job', work, { retry })
    const daily = hf.job('daily', work, { retry, retentionMs: DAY_MS })
    const weekly = hf.job('weekly', work, { retry, retentionMs: 7 * DAY_MS })
    const saga = hf.saga('saga', async (_, __: string) => {})
    await job.startMany(
      hf,
      ['completed', 'failed', 'refused'].map((input) => ({ input })),
    )
    await job.start(hf, 'named', { id: 'own' })
    await (await job.start(hf, 'cancelled')).cancel(hf)
    await daily.start(hf, 'daily named', { id: 'daily' })
    await daily.start(hf, 'daily refused')
    await weekly.start(hf, 'weekly')
    await saga.start(hf, 'saga')
    await hf.worker([job, daily, weekly, saga]).drain()

    async function leftAfter(moreDays: number): Promise<string[]> {
      await db.query(`update ${table} set ended_at_ms = ended_at_ms - ${Math.round(moreDays * DAY_MS)}`)
      await hf.worker([]).drain()
      return (await db.query(`select input from ${table}`))
        .map(({ input }) => JSON.parse(String(input)))
        .sort()
    }
    const month = ['cancelled', 'failed', 'named', 'refused', 'saga']
    expect(await leftAfter(0.9)).toHaveLength(9)
    expect(await leftAfter(0.2)).toEqual([...month, 'weekly'])
    expect(await leftAfter(28)).toEqual(month)
    expect(await leftAfter(1)).toEqual([])
  })
})
