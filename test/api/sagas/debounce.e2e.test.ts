import { AsyncLocalStorage } from 'node:async_hooks'
import { describe, expect, it, onTestFinished } from 'vitest'
import { inThisRun, type StoreKind, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { advance } from '../../../src/api/entries/testing.ts'
import { failpoints } from '../../../src/api/testing/failpoints.ts'
import { deferred } from '../../../src/core/time/deferred.ts'
import type { Holdfast, OwnTransaction, SagaOptions } from '../../../src/index.ts'
import { freshShop, openShop } from '../messages/shop.ts'

const MINUTE = 60_000
const quickly = { pollIntervalMs: 10 }
const key = (edit: string) => edit.charAt(0)

/** The input is a key of one letter, followed by a version. */
function define(hf: Holdfast<OwnTransaction>, options: SagaOptions<string>, work: (edit: string) => unknown) {
  const retry = { initialDelayMs: 60 * MINUTE, maxDelayMs: 60 * MINUTE }
  return hf.saga(
    'index',
    async (s, edit: string) => {
      await s.step('write', async () => void (await work(edit)), { retry })
      return edit
    },
    options,
  )
}

async function setUp(kind: StoreKind, periodMs: number, options: SagaOptions<string> = {}) {
  const { hf, url } = await freshShop(kind)
  const ran: string[] = []
  const index = define(hf, { debounce: { key, periodMs }, ...options }, (edit) => ran.push(edit))
  return { hf, url, ran, index, worker: hf.worker([index], quickly) }
}

function pauseAt(name: string) {
  const point = failpoints.arm(name, 'pause')
  onTestFinished(() => point.disarm())
  return point
}

describe.each(inThisRun(storeKinds))('debounce on %s', (kind) => {
  it('runs the latest input of each key, one period after its last start', async () => {
    const { hf, ran, index, worker } = await setUp(kind, 10 * MINUTE, { totalTimeoutMs: 5 * MINUTE })
    const first = await index.start(hf, 'a1')
    await index.start(hf, 'b1')
    await advance(worker, 8 * MINUTE)
    expect((await hf.transaction((tx) => index.start(tx, 'a2'))).id).toBe(first.id)
    await expect(hf.transaction((tx) => index.start(tx, 'a3').then(() => Promise.reject(0)))).rejects.toBe(0)
    await advance(worker, 4 * MINUTE)
    expect(ran).toEqual(['b1'])
    await advance(worker, 7 * MINUTE) // past the first start's deadline
    expect(await first.result()).toBe('a2')
    expect((await index.start(hf, 'a2')).id).not.toBe(first.id)
    await advance(worker, 11 * MINUTE)
    expect(ran).toEqual(['b1', 'a2', 'a2'])
  })

  it('runs after maxDelayMs, although the starts continue', async () => {
    const debounce = { periodMs: 10 * MINUTE, maxDelayMs: 20 * MINUTE }
    const { hf, ran, index, worker } = await setUp(kind, 0, { debounce })
    for (const edit of ['a', 'b', 'c', 'd']) {
      await index.start(hf, edit)
      await advance(worker, 7 * MINUTE)
    }
    expect(ran).toEqual(['c'])
  })

  it.each([{}, { concurrencyPerKey: 1, key }])(
    'merges new starts into one pending saga while an earlier saga of the key waits for a retry, with the limits %o',
    async (limits) => {
      const { hf } = await freshShop(kind)
      const ran: string[] = []
      const index = define(hf, { debounce: { key, periodMs: 1 }, ...limits }, (edit) => {
        if (ran.push(edit) === 1) throw new Error('busy')
      })
      const worker = hf.worker([index], quickly)
      await index.start(hf, 'a1')
      await worker.drain()
      for (const edit of ['a2', 'a3', 'b1']) await index.start(hf, edit)
      expect(await worker.drain()).toBe(true)
      expect(ran).toEqual(['a1', 'b1'])
      await advance(worker, 120 * MINUTE)
      expect(ran).toEqual(['a1', 'b1', 'a1', 'a3'])
    },
  )

  it('starts a new saga instead of updating the input of a cancelled one', async () => {
    const { hf, ran, index, worker } = await setUp(kind, MINUTE)
    const cancelled = await index.start(hf, 'a1')
    await cancelled.cancel()
    await index.start(hf, 'a2')
    await advance(worker, 2 * MINUTE)
    expect([await cancelled.state(), ran]).toEqual(['cancelled', ['a2']])
  })

  it('starts a new saga if the runner has already claimed the pending one, even if it has not begun', async () => {
    const { hf, ran, index, worker } = await setUp(kind, 1)
    await index.start(hf, 'a1')
    const claimed = pauseAt('work.claimed')
    const drained = worker.drain()
    await claimed.reached
    await index.start(hf, 'a2')
    claimed.resume()
    await drained
    expect(ran).toEqual(['a1', 'a2'])
  })

  it('loses no last change, and keeps the order, while two clients start and two workers run', async () => {
    const { hf, url } = await freshShop(kind)
    const seen: Record<string, number[]> = { a: [], b: [] }
    const running = new Set<string>()
    let overlaps = 0
    const clients = [hf, openShop(url).hf].map((hf) => ({
      hf,
      index: define(hf, { debounce: { key, periodMs: 1 } }, async (edit) => {
        if (running.has(key(edit))) overlaps += 1
        running.add(key(edit))
        await hf.transaction((tx) => tx.query('select 1'))
        seen[key(edit)]?.push(Number(edit.slice(1)))
        running.delete(key(edit))
      }),
    }))
    await hf.transaction((tx) => tx.execute('create table page as select 0 as n'))
    await Promise.all(clients.map(({ hf, index }) => hf.worker([index], quickly).start()))
    let last = 0
    await Promise.all(
      clients.map(({ hf, index }) =>
        until(
          async () => {
            const n = await hf.transaction(async (tx) => {
              const [page] = await tx.query('update page set n = n + 1 returning n')
              for (const name of ['a', 'b']) await index.start(tx, `${name}${page?.n}`)
              return Number(page?.n)
            })
            last = Math.max(last, n)
            return (seen.a?.length ?? 0) >= 15
          },
          { intervalMs: 5 },
        ),
      ),
    )
    await until(() => Object.values(seen).every((versions) => versions.at(-1) === last))
    for (const versions of Object.values(seen))
      expect(versions).toEqual([...new Set(versions)].sort((a, b) => a - b))
    expect(overlaps).toBe(0)
  })

  it('creates only one saga if many concurrent starts use a new key', async () => {
    const { hf, index } = await setUp(kind, MINUTE)
    const handles = await Promise.all(Array.from({ length: 20 }, (_, i) => index.start(hf, `a${i}`)))
    expect(new Set(handles.map(({ id }) => id)).size).toBe(1)
  })
})

describe('a debounced start and a runner on postgres', () => {
  it('restarts the delay if the start commits after the runner has picked the saga', async () => {
    const { hf, url, ran, index, worker } = await setUp('postgres', 1)
    const { id } = await index.start(hf, 'a1')
    const picked = pauseAt('work.picked')
    const drained = worker.drain()
    await picked.reached
    const other = openShop(url).hf
    expect((await define(other, { debounce: { key, periodMs: MINUTE } }, String).start(other, 'a2')).id).toBe(
      id,
    )
    picked.resume()
    await drained
    expect(ran).toEqual([])
    await advance(worker, 2 * MINUTE)
    expect(ran).toEqual(['a2'])
  })

  it("runs other keys while a start is uncommitted, and uses that start's input once it commits", async () => {
    const { hf, ran, index, worker } = await setUp('postgres', 1)
    await index.start(hf, 'a1')
    const outside = AsyncLocalStorage.snapshot()
    await hf.transaction(async (tx) => {
      await index.start(tx, 'a2')
      await worker.start()
      await outside(() => index.run('b1'))
    })
    await until(() => ran.length === 2)
    expect(ran).toEqual(['b1', 'a2'])
  })

  it('starts a new saga if the start has waited for the commit of the claim', async () => {
    const { hf, url, ran, index, worker } = await setUp('postgres', 1)
    const waiting = (lock: string) =>
      until(async () => {
        const text = 'select 1 from pg_stat_activity where datname = current_database() and wait_event = $1'
        return (await hf.transaction((tx) => tx.query(text, [lock]))).length > 0
      })
    // The claim waits in this trigger after it has marked the saga as begun.
    await hf.transaction(async (tx) => {
      await tx.execute(`create function hold_claim() returns trigger language plpgsql
        as $$ begin perform pg_advisory_xact_lock(1); return null; end $$`)
      await tx.execute(`create trigger hold_claim after update on holdfast.holdfast_work
        for each row when (old.begun < new.begun) execute function hold_claim()`)
    })
    await index.start(hf, 'a1')
    const picked = pauseAt('work.picked')
    const drained = worker.drain()
    await picked.reached
    const started = deferred<unknown>()
    await openShop(url).hf.transaction(async (tx) => {
      await tx.query('select pg_advisory_xact_lock(1)')
      picked.resume()
      await waiting('advisory')
      started.resolve(index.start(hf, 'a2'))
      await waiting('transactionid')
    })
    await Promise.all([started.promise, drained])
    await worker.drain()
    expect(ran).toEqual(['a1', 'a2'])
  })
})

it('rejects options that conflict with debounce, and stores nothing', async () => {
  const { hf, index } = await setUp('sqlite', MINUTE)
  await expect(index.start(hf, 'a', { id: 'x' })).rejects.toThrow('takes no id or delayMs')
  await expect(index.start(hf, 'a', { delayMs: 0 })).rejects.toThrow('takes no id or delayMs')
  await expect(index.start(hf, '')).rejects.toThrow('the result of debounce.key')
  expect(await hf.transaction((tx) => tx.query('select 1 from holdfast_work'))).toEqual([])
  expect(() => define(hf, { debounce: { periodMs: 2, maxDelayMs: 1 } }, String)).toThrow('at least')
  expect(() => define(hf, { debounce: { periodMs: 2, timeout: 3 } as never }, String)).toThrow('timeout')
  expect(() => hf.cron('c', '* * * * *', index as never)).toThrow('has debounce')
  const parent = hf.saga('parent', (s) => s.child('index', index, 'a'))
  await hf.worker([parent, index]).start()
  await expect(parent.run(undefined)).rejects.toThrow('must not have debounce')
})
