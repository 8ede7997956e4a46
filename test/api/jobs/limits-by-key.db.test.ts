/** A marketplace gives each seller the limits of their plan. */
import { advance } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { holdfast } from '../../cli/run.ts'
import { freshShop, openShop } from '../messages/shop.ts'

interface Mail {
  readonly seller: string
  readonly limit: number
}

const HOUR = 3_600_000
const mails = (length: number, seller: string, limit: number) =>
  Array.from({ length }, () => ({ input: { seller, limit } }))
const key = ({ seller }: Mail) => seller
const limit = (mail: Mail) => mail.limit
const ratePerKey = { limit, perMs: HOUR }

function tally() {
  const counts: Record<string, number> = {}
  const add = ({ seller }: Mail, by = 1) => {
    counts[seller] = (counts[seller] ?? 0) + by
  }
  return { counts, add }
}

describe.each(inThisRun(storeKinds))('limits that differ by key on %s', (kind) => {
  it.each(['job', 'saga'])(
    'gives each key of a %s its own rate, even behind a long backlog',
    async (type) => {
      const { hf } = await freshShop(kind)
      const { counts, add } = tally()
      const mail =
        type === 'job'
          ? hf.job('mail', (one: Mail) => add(one), { key, ratePerKey })
          : hf.saga('mail', (s, one: Mail) => s.step('send', () => add(one)), { key, ratePerKey })
      await mail.startMany(hf, [...mails(250, 'free', 2), ...mails(20, 'pro', 7)])
      const worker = hf.worker([mail])
      await worker.drain()
      expect(counts).toEqual({ free: 2, pro: 7 })
      await advance(worker, HOUR)
      expect(counts).toEqual({ free: 4, pro: 14 })
    },
  )

  it.each([
    [2, 5],
    [5, 2],
  ])('applies the latest start to the jobs that wait, from %i to %i', async (before, after) => {
    const { hf } = await freshShop(kind)
    const { counts, add } = tally()
    const mail = hf.job('mail', (one: Mail) => add(one), { key, ratePerKey })
    const worker = hf.worker([mail])
    await mail.startMany(hf, mails(20, 'ada', before))
    await advance(hf.worker([hf.job('other', () => {})]), 1_000)
    await mail.start(hf, { seller: 'ada', limit: after })
    await hf.job('invoice', (_: Mail) => {}, { key, ratePerKey }).start(hf, { seller: 'ada', limit: 9 })
    await worker.drain()
    expect(counts).toEqual({ ada: after })
  })

  it('fills the concurrency of each key across workers, and never exceeds it', async () => {
    const { hf, url } = await freshShop(kind)
    const [running, most] = [tally(), {} as Record<string, number>]
    let [isOpen, done] = [false, 0]
    async function send(mail: Mail): Promise<void> {
      running.add(mail)
      most[mail.seller] = Math.max(most[mail.seller] ?? 0, running.counts[mail.seller] ?? 0)
      await until(() => isOpen)
      running.add(mail, -1)
      done += 1
    }
    const [first, second] = [hf, openShop(url).hf].map((one) => ({
      one,
      mail: one.job('mail', send, { key, concurrencyPerKey: limit }),
    }))
    await first?.mail.startMany(hf, [...mails(210, 'free', 2), ...mails(20, 'pro', 5)])
    for (const side of [first, second]) await side?.one.worker([side.mail]).start()
    await until(() => running.counts.free === 2 && running.counts.pro === 5)
    isOpen = true
    expect((await holdfast(['status', '--store', url])).out).toContain('concurrency varies by key')
    await until(() => done === 230)
    expect(most).toEqual({ free: 2, pro: 5 })
  })

  it('computes the limit of jobs that were started before it became a function', async () => {
    const { hf } = await freshShop(kind)
    const { counts, add } = tally()
    const old = hf.job('mail', (_: Mail) => {}, { key, ratePerKey: { limit: 1, perMs: HOUR } })
    await old.startMany(hf, mails(10, 'pro', 4))
    await hf.worker([hf.job('mail', (one: Mail) => add(one), { key, ratePerKey })]).drain()
    expect(counts).toEqual({ pro: 4 })
  })

  it('applies a number again after a rollback', async () => {
    const { hf } = await freshShop(kind)
    const { counts, add } = tally()
    await hf.job('mail', (_: Mail) => {}, { key, ratePerKey }).startMany(hf, mails(10, 'pro', 7))
    const old = hf.job('mail', (one: Mail) => add(one), { key, ratePerKey: { limit: 3, perMs: HOUR } })
    await hf.worker([old]).drain()
    expect(counts).toEqual({ pro: 3 })
  })

  it.each([0, 1.5, undefined, '5'])('rejects a start whose limit is %s', async (result) => {
    const { hf } = await freshShop(kind)
    const mail = hf.job('mail', (_: Mail) => {}, { key, concurrencyPerKey: limit })
    await expect(mail.start(hf, { seller: 'ada', limit: result as number })).rejects.toMatchObject({
      code: 'CONFIG_INVALID',
      message: expect.stringContaining('the result of concurrencyPerKey'),
    })
  })
})
