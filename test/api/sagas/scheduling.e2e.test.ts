/** Waiting work neither delays other work nor costs statements. */
import { getEventListeners } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'
import { describe, expect, it, vi } from 'vitest'
import { storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { advance } from '../../../src/api/entries/testing.ts'
import { deferred } from '../../../src/core/time/deferred.ts'
import type { Holdfast, OwnTransaction } from '../../../src/index.ts'
import { freshShop, openShop } from '../messages/shop.ts'

const quickly = { pollIntervalMs: 10 }
const times = <T>(length: number, make: (i: number) => T) =>
  Promise.all(Array.from({ length }, (_, i) => make(i)))
const read = (hf: Holdfast<OwnTransaction>, text: string) => hf.transaction((tx) => tx.query(text))

describe.each(storeKinds)('the scheduler on %s', (kind) => {
  const table = `${kind === 'postgres' ? 'holdfast.' : ''}holdfast_`

  it.each([
    ['a concurrency limit', { concurrency: 1 }, 0],
    ['a limit per key', { concurrencyPerKey: 1 }, 0],
    ['a rate, after a delay', { rate: { limit: 1, perMs: 20 } }, 1],
  ])('begins the job with the highest priority first under %s', async (_, limits, delayMs) => {
    const { hf } = await freshShop(kind)
    const began: string[] = []
    const mail = hf.saga('mail', (s, what: string) => s.step('send', () => began.push(what)), limits)
    await hf.transaction(async (tx) => {
      for (let i = 0; i < 10; i++) await mail.start(tx, 'newsletter')
      await mail.start(tx, 'receipt', { priority: 1, delayMs })
      await mail.start(tx, 'password reset', { priority: 1_000, delayMs })
    })
    await hf.worker([mail], quickly).start()
    await until(() => began.length === 12)
    expect(began.slice(0, 3)).toEqual(['password reset', 'receipt', 'newsletter'])
  })

  it('runs other keys and step retries while one key is at its rate limit, without updating the rows of the waiting sagas', async () => {
    const { hf } = await freshShop(kind)
    const sent: string[] = []
    const retry = { initialDelayMs: 50 }
    const mail = hf.saga(
      'mail',
      (s, domain: string) =>
        s.step(
          'send',
          ({ attempt }) => (attempt === 1 ? Promise.reject(new Error('busy')) : sent.push(domain)),
          { retry },
        ),
      {
        concurrency: 20,
        key: (domain) => domain,
        concurrencyPerKey: 2,
        ratePerKey: { limit: 10, perMs: 3_600_000 },
      },
    )
    await hf.transaction((tx) => times(600, (i) => mail.start(tx, i < 592 ? 'big' : 'small')))
    const waiting = () =>
      read(hf, `select ${kind === 'postgres' ? 'xmin::text, ' : ''}* from ${table}work where begun = 0`)
    const before = await waiting()
    const worker = hf.worker([mail])
    expect(await worker.drain()).toBe(true)
    expect(sent.sort()).toEqual([...Array(10).fill('big'), ...Array(8).fill('small')])
    const unchanged = new Set(before.map((row) => JSON.stringify(row)))
    expect((await waiting()).filter((row) => unchanged.has(JSON.stringify(row)))).toHaveLength(582)
    await advance(worker, 3_600_000)
    expect(sent).toHaveLength(28)
  })

  it('runs fewer suspect sagas at once the more crashes they were involved in', async () => {
    const { hf } = await freshShop(kind)
    for (const [crashes, together] of [
      [2, 20],
      [3, 7],
      [4, 1],
    ] as const) {
      let [running, most] = [0, 0]
      const job = hf.saga(`job-${crashes}`, (s) =>
        s.step('work', async () => {
          most = Math.max(most, ++running)
          await until(() => most >= together)
          running -= 1
        }),
      )
      await hf.transaction((tx) =>
        times(20, () => job.start(tx, undefined, { id: `${crashes}-${Math.random()}` })),
      )
      await hf.transaction((tx) => tx.execute(`update ${table}work set crashes = ${crashes}`))
      await hf.worker([job], { concurrency: 20 }).drain()
      expect(most).toBe(together)
    }
  })

  it("result() removes its listener from the caller's abort signal", async () => {
    const { hf } = await freshShop(kind)
    const job = hf.saga('job', (s) => s.step('work', () => sleep(5)))
    await hf.worker([job]).start()
    const { signal } = new AbortController()
    for (let i = 0; i < 5; i++) await (await job.start(hf, undefined)).result({ signal })
    expect(getEventListeners(signal, 'abort')).toEqual([])
  })
})

describe('on PostgreSQL', () => {
  it('keeps priority under a limit across two workers', async () => {
    const shop = await freshShop('postgres')
    const began: number[] = []
    const [mail] = await Promise.all(
      [shop, openShop(shop.url)].map(async ({ hf }) => {
        const one = hf.saga('mail', (s, priority: number) => s.step('send', () => began.push(priority)), {
          concurrency: 1,
        })
        await hf.worker([one], quickly).start()
        return one
      }),
    )
    await until(
      async () =>
        (
          await read(
            shop.hf,
            "select distinct owner from holdfast.holdfast_lease where scope = 'work-runners/members'",
          )
        ).length === 2,
    )
    await shop.hf.transaction((tx) => times(16, (priority) => mail?.start(tx, priority, { priority })))
    await until(() => began.length === 16)
    expect(began).toEqual([...Array(16).keys()].reverse())
  })

  it.each(['signal', 'cancel', 'start', 'lock'])(
    'keeps running other sagas while uncommitted transactions %s a few sagas',
    async (action) => {
      const { hf } = await freshShop('postgres')
      const [reserved, committed] = [deferred<void>(), deferred<void>()]
      const order = hf.saga('order', (s) =>
        s
          .step('reserve', () => reserved.promise)
          .then(() => s.receive('paid', { timeoutMs: 50 }).catch(() => {})),
      )
      const other = hf.saga('other', (s) => s.step('work', () => 'done'))
      await hf.worker([order, other], quickly).start()
      const ids = ['a', 'b', 'c']
      if (action !== 'start') for (const id of ids) await order.start(hf, undefined, { id })
      const pending: Promise<unknown>[] = []
      for (const id of ids) {
        const acted = deferred<void>()
        const act = async (tx: OwnTransaction) => {
          if (action === 'signal') await order.get(id).signal(tx, 'paid', 1)
          if (action === 'cancel') await order.get(id).cancel(tx)
          if (action === 'start') await order.start(tx, undefined, { id })
          if (action === 'lock')
            await tx.query(`select 1 from holdfast.holdfast_work where id = '${id}' for update`)
          acted.resolve()
          await committed.promise
        }
        pending.push(hf.transaction(act, { timeoutMs: 200_000 }))
        await acted.promise
        if (action === 'start') pending.push(order.start(hf, undefined, { id }))
        await sleep(20) // keep the writes for different ids in separate batches
      }
      reserved.resolve()
      if (action === 'signal' || action === 'cancel') for (const id of ids) await order.get(id).result()
      for (const end = performance.now() + 400; performance.now() < end;)
        expect(await other.run(undefined)).toBe('done')
      committed.resolve()
      await Promise.all(pending)
      for (const id of ids) await order.get(id).result()
    },
  )

  it('needs at most 25 statements per child if the children end one after the other', async () => {
    const { hf } = await freshShop('postgres')
    const CHILDREN = 60
    let ended = 0
    const item = hf.saga('item', (s, i: number) =>
      s.step('work', async () => {
        await until(() => ended === i, { intervalMs: 20 })
        ended += 1
        return i
      }),
    )
    const batch = hf.saga('batch', (s) => times(CHILDREN, (i) => s.child('item', item, i)))
    await hf.worker([batch, item]).start()
    using queries = vi.spyOn(pg.Client.prototype, 'query')
    expect(await batch.run(undefined)).toEqual([...Array(CHILDREN).keys()])
    expect(queries.mock.calls.length).toBeLessThanOrEqual(25 * CHILDREN)
  })

  it('shares one poll among all calls of result()', async () => {
    const { hf, url } = await freshShop('postgres')
    const job = hf.saga('job', async (_s, i: number) => i)
    const handles = await hf.transaction((tx) => times(300, (i) => job.start(tx, i)))
    using queries = vi.spyOn(pg.Client.prototype, 'query')
    const results = Promise.all(handles.map((handle) => handle.result()))
    await sleep(300)
    expect(queries.mock.calls.length).toBeLessThan(100)
    const other = openShop(url).hf
    await other.worker([other.saga('job', async (_s, i: number) => i)]).drain()
    expect(await results).toEqual([...Array(300).keys()])
  })
})
