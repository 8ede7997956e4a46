/** Schedules that the application creates at run time. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { createAdmin } from 'holdfast/admin'
import { advance } from 'holdfast/testing'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { holdfast } from '../../cli/run.ts'
import { freshShop, openShop } from '../messages/shop.ts'

const ANN = { actor: 'ann' }
const [HOUR, DAY] = [3_600_000, 86_400_000]
const dailyIn = (hours: number) => `0 ${new Date(Date.now() + hours * HOUR).getUTCHours()} * * *`

describe.each(storeKinds)('schedules at run time on %s', (kind) => {
  async function digests() {
    const shop = await freshShop(kind)
    const sent: string[] = []
    const digest = shop.hf.job('digest', (to: string) => void sent.push(to), { key: (to) => `user/${to}` })
    return { ...shop, sent, digest, worker: shop.hf.worker([digest]), admin: createAdmin(shop.hf) }
  }

  it('are created, replaced and removed with the transaction of the application', async () => {
    const { hf, sent, digest, worker } = await digests()
    const cron = dailyIn(12)
    await hf.transaction((tx) => digest.schedule(tx, 'ada', { id: '1', cron }))
    const rolledBack = hf.transaction(async (tx) => {
      await digest.schedule(tx, 'bob', { id: '2', cron })
      await digest.unschedule(tx, '1')
      throw new Error('rolled back')
    })
    await expect(rolledBack).rejects.toThrow('rolled back')
    await advance(worker, DAY)
    await digest.schedule(hf, 'eve', { id: '1', cron })
    await advance(worker, 3 * DAY)
    expect([await digest.unschedule(hf, '1'), await digest.unschedule(hf, '1')]).toEqual([true, false])
    await advance(worker, DAY)
    expect(sent).toEqual(['ada', 'eve'])
  })

  it('still run a due tick if only their input changes, and do not catch up on past ticks if their expression changes', async () => {
    const { hf, sent, digest, worker } = await digests()
    for (const id of ['same', 'moved']) await digest.schedule(hf, 'old', { id, cron: dailyIn(12) })
    await advance(hf.worker([]), 14 * HOUR)
    await digest.schedule(hf, 'same', { id: 'same', cron: dailyIn(12) })
    await digest.schedule(hf, 'moved', { id: 'moved', cron: dailyIn(6) })
    await worker.drain()
    expect(sent).toEqual(['same'])
  })

  it('use their time zone, and can have the same id for different jobs', async () => {
    const { hf, digest, admin } = await digests()
    await digest.schedule(hf, 'ada', { id: '1', cron: '0 9 * * *', timezone: 'Asia/Tokyo' })
    await hf.job('invoice', () => {}).schedule(hf, undefined, { id: '1', cron: '0 9 * * *' })
    const hours = (await admin.schedules())?.map((one) => [
      one.name,
      new Date(one.nextAtMs ?? 0).getUTCHours(),
    ])
    expect(hours).toEqual([
      ['digest/1', 0],
      ['invoice/1', 9],
    ])
  })

  it.each([
    ['an expression', 1, { id: '1', cron: 'every day' }, 'CONFIG_INVALID'],
    ['a date that never comes', 1, { id: '1', cron: '0 0 31 2 *' }, 'CONFIG_INVALID'],
    ['a time zone', 1, { id: '1', cron: '@daily', timezone: 'Mars/Olympus' }, 'CONFIG_INVALID'],
    ['an id', 1, { id: 7, cron: '@daily' }, 'CONFIG_INVALID'],
    ['an input', 'one', { id: '1', cron: '@daily' }, 'PAYLOAD_INVALID'],
  ])('reject %s that is invalid, before anything is written', async (_, input, options, code) => {
    const { hf, admin } = await digests()
    const job = hf.job('count', () => {}, { schema: v.number() })
    const error = await hf.transaction((tx) =>
      job.schedule(tx, input as never, options as never).catch((e) => e),
    )
    expect([error.code, await admin.schedules()]).toEqual([code, []])
  })

  it("apply the schema's transform once, and carry the context of their creation", async () => {
    const tenant = new AsyncLocalStorage<string>()
    const context = { capture: () => tenant.getStore(), restore: tenant.run.bind(tenant) as never }
    const { hf } = await freshShop(kind, { context })
    const seen: unknown[] = []
    const schema = v.pipe(
      v.number(),
      v.transform((n) => n * 100),
    )
    const job = hf.job('bill', (cents) => void seen.push(cents, tenant.getStore()), { schema })
    await tenant.run('acme', () => job.schedule(hf, 3, { id: '1', cron: dailyIn(12) }))
    await advance(hf.worker([job]), DAY)
    expect(seen).toEqual([300, 'acme'])
  })

  it('do not overlap their own runs, and hold back no other schedule', async () => {
    const { hf } = await freshShop(kind)
    const runs: string[] = []
    const sweep = hf.saga('sweep', async (s, name: string) => {
      if ((await s.step('note', () => runs.push(name))) === 1) await s.sleep('slow', 2.5 * DAY)
    })
    const worker = hf.worker([sweep])
    await sweep.schedule(hf, 'slow', { id: 'slow', cron: dailyIn(12) })
    await advance(worker, DAY)
    await sweep.schedule(hf, 'quick', { id: 'quick', cron: dailyIn(12) })
    for (let day = 0; day < 3; day++) await advance(worker, DAY)
    expect(runs.sort()).toEqual(['quick', 'quick', 'quick', 'slow', 'slow'])
  })

  it('run each tick once on several workers, within the limits of their job', async () => {
    const { hf, url } = await freshShop(kind)
    const runs: string[] = []
    let [running, most] = [0, 0]
    async function work(_: number, { id }: { id: string }) {
      most = Math.max(most, ++running)
      runs.push(id)
      await new Promise((resolve) => setTimeout(resolve, 5))
      running--
    }
    for (const { hf: other } of [openShop(url), openShop(url)])
      await other.worker([other.job('digest', work, { concurrencyPerWorker: 2 })]).start()
    const digest = hf.job('digest', work)
    await hf.transaction(async (tx) => {
      for (let n = 0; n < 30; n++) await digest.schedule(tx, n, { id: `${n}`, cron: '* * * * * *' })
    })
    await until(() => runs.length >= 60 && new Set(runs.map((id) => id.split('@')[0])).size === 30)
    expect([new Set(runs).size, most <= 4]).toEqual([runs.length, true])
  })

  it('are listed, paused, run, retired and erased by an operator', async () => {
    const { hf, url, sent, digest, worker, admin } = await digests()
    const run = (...words: string[]) => holdfast(['schedules', ...words, '--store', url])
    for (const to of ['ada', 'bob', 'eve']) await digest.schedule(hf, to, { id: to, cron: dailyIn(12) })
    expect((await run('pause', 'digest/ada')).code).toBe(0)
    await digest.schedule(hf, 'ada', { id: 'ada', cron: dailyIn(12) })
    expect((await run('retire', 'digest/bob')).code).toBe(0)
    await admin.run({ action: 'data.erase', filter: { workKey: 'user/eve' } }, ANN)
    await advance(worker, DAY)
    expect([sent, (await run('--json')).json().items]).toMatchObject([
      [],
      [{ name: 'digest/ada', isPaused: true }],
    ])
    expect((await run('resume', 'digest/ada')).code).toBe(0)
    await worker.drain()
    await admin.run({ action: 'schedules.run', filter: { name: 'digest/ada' } }, ANN)
    await worker.drain()
    expect(sent).toEqual(['ada', 'ada'])
  })

  it('are listed page by page', async () => {
    const { hf, digest, admin } = await digests()
    for (const id of ['a', 'b', 'c']) await digest.schedule(hf, id, { id, cron: '@daily' })
    const names = async (query: object) => (await admin.schedules(query))?.map(({ name }) => name)
    expect(await names({ limit: 2 })).toEqual(['digest/a', 'digest/b'])
    expect(await names({ kind: 'digest', after: 'digest/b' })).toEqual(['digest/c'])
    expect(await names({ kind: 'other' })).toEqual([])
  })
})
