import { silentLog } from 'holdfast'
import { advance } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { freshHoldfast } from '#support/fresh-holdfast'
import { inThisRun, storeKinds } from '#support/stores'

const HOUR = 3_600_000
const DAY = 24 * HOUR

describe.each(inThisRun(storeKinds))('advance on %s', (kind) => {
  it('moves through the sleeps that earlier ones create, and no further', async () => {
    await using fresh = await freshHoldfast(kind)
    const { hf } = fresh
    let charges = 0
    const dunning = hf.saga('dunning', async (s) => {
      for (const days of [0, 1, 3, 7, 4]) {
        await s.sleep('pause', days * DAY)
        await s.step('charge', () => void charges++)
      }
    })
    const worker = hf.worker([dunning])
    await dunning.start(hf, undefined)
    await advance(worker, 14 * DAY)
    expect(charges).toBe(4)
    await advance(worker, DAY)
    expect(charges).toBe(5)
  })

  it('follows a delayed event, the retry of its handler, and the job that this starts', async () => {
    await using fresh = await freshHoldfast(kind, { log: silentLog })
    const { hf } = fresh
    const seen: string[] = []
    const trials = hf.topic('trials', { events: { ended: z.string() }, key: (name) => name })
    const mail = hf.job('mail', () => void seen.push('mail'))
    const consumer = trials.consumer('remind', {
      async ended(tx) {
        if (seen.push('handler') === 1) throw Object.assign(new Error('busy'), { retryAfterMs: DAY })
        await mail.start(tx, undefined, { delayMs: DAY })
      },
    })
    await trials.publish(hf, 'ended', 'ada', { delayMs: DAY })
    await advance(hf.worker([consumer, mail]), 3 * DAY)
    expect(seen).toEqual(['handler', 'handler', 'mail'])
  })

  it('opens each window of a rate', async () => {
    await using fresh = await freshHoldfast(kind)
    const { hf } = fresh
    let sent = 0
    const mail = hf.job('mail', () => void sent++, { rate: { limit: 2, perMs: HOUR } })
    await mail.startMany(hf, Array(20).fill({ input: undefined }))
    await advance(hf.worker([mail]), 3.5 * HOUR)
    expect(sent).toBe(8)
  })
})

it('gives up on work that sleeps without end', { tags: ['slow'] }, async () => {
  await using fresh = await freshHoldfast('sqlite')
  const { hf } = fresh
  const poll = hf.job(
    'poll',
    (): Promise<unknown> =>
      hf.transaction((tx) => poll.start(tx, undefined, { delayMs: HOUR }).then(() => {})),
  )
  await poll.start(hf, undefined)
  await expect(advance(hf.worker([poll]), 365 * DAY)).rejects.toThrow('more than 1000 timers')
})
