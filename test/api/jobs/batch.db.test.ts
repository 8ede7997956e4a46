import { AsyncLocalStorage } from 'node:async_hooks'
import { type BatchJobOptions, type HoldfastOptions, type OwnTransaction, silentLog, sql } from 'holdfast'
import { createAdmin, type WorkCounts } from 'holdfast/admin'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { inThisRun, type StoreKind, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { holdfast as command } from '../../cli/run.ts'

const upTo = (length: number, first = 0) => Array.from({ length }, (_, n) => first + n)
const items = (inputs: readonly number[]) => inputs.map((input) => ({ input, id: `page ${input}` }))

interface Scene {
  readonly options?: BatchJobOptions<number>
  readonly hf?: HoldfastOptions
  /** Runs after the batch's writes. */
  afterWrites?(pages: readonly number[], tx: OwnTransaction): unknown
}

async function open(kind: StoreKind, scene: Scene = {}) {
  const fresh = await freshHoldfast(kind, { log: silentLog, ...scene.hf })
  await fresh.query('create table page (n integer)')
  const batches: (readonly number[])[] = []
  async function index(tx: OwnTransaction, pages: readonly number[]): Promise<void> {
    batches.push(pages)
    await tx.execute(sql`insert into page values ${sql.join(pages.map((n) => sql`(${n})`))}`)
    await scene.afterWrites?.(pages, tx)
  }
  const job = fresh.hf.batchJob('index', index, scene.options)
  const stored = async () => (await fresh.query('select n from page order by n')).map(({ n }) => Number(n))
  async function counts(): Promise<Record<string, number>> {
    const { states } = (await createAdmin(fresh.hf).workCounts({ name: 'index' })) as WorkCounts
    return Object.fromEntries(Object.entries(states).map(([state, count]) => [state, count.value]))
  }
  return { ...fresh, job, index, worker: fresh.hf.worker([job]), batches, stored, counts }
}

describe.each(inThisRun(storeKinds))('batch jobs on %s', (kind) => {
  it('commits each input once, in batches of at most maxBatchSize', async () => {
    await using site = await open(kind, { options: { maxBatchSize: 50 } })
    const handles = await site.job.startMany(site.hf, items(upTo(1_000)))
    await Promise.all([site.worker.drain(), site.hf.worker([site.job]).drain()])
    expect(await site.stored()).toEqual(upTo(1_000))
    expect(Math.max(...site.batches.map(({ length }) => length))).toBe(50)
    expect(site.batches.length).toBeLessThan(60)
    expect(await site.counts()).toMatchObject({ completed: 1_000 })
    expect(await handles[700]?.result()).toBeUndefined()
    expect((await site.job.start(site.hf, 700, { id: 'page 700' })).isNew).toBe(false)
    expect((await command(['jobs', 'show', 'page 700', '--store', site.url])).out).toContain('completed')
  })

  it('names the mistake if startMany gets bare inputs', async () => {
    await using site = await open(kind)
    await expect(site.job.startMany(site.hf, [{ page: 1 }] as never)).rejects.toThrow('has no "input"')
  })

  it('names the command that can retry a job whose onFailure has committed', async () => {
    await using site = await open(kind, {
      options: {
        retry: { maxAttempts: 1 },
        onFailure: (_, { transaction }) =>
          transaction('note', (tx) => (tx as OwnTransaction).query('select 1')),
      },
      afterWrites: () => Promise.reject(new Error('bad page')),
    })
    await site.job.start(site.hf, 1)
    await site.worker.drain()
    const { out, err } = await command(['retry', '--name', 'index', '--store', site.url])
    expect(out + err).toMatch(/--accept-repeat.*"holdfast jobs retry ID"/s)
  })

  it('runs a single job at once, and no job before it is due', async () => {
    await using site = await open(kind)
    await site.job.start(site.hf, 2, { delayMs: 3_600_000 })
    await site.worker.start()
    for (const n of [0, 1]) await site.job.run(n)
    expect(site.batches).toEqual([[0], [1]])
  })

  it('lets only the bad inputs fail, with all their attempts and their onFailure', async () => {
    const failures: unknown[] = []
    await using site = await open(kind, {
      options: {
        retry: { maxAttempts: 3, initialDelayMs: 1 },
        onFailure: (_, { input }) => void failures.push(input),
      },
      afterWrites(pages) {
        if (pages.some((n) => n % 100 === 42)) throw new Error('broken page')
      },
    })
    const [handle] = (await site.job.startMany(site.hf, items(upTo(300)))).slice(242)
    await site.worker.start()
    await expect(handle?.result()).rejects.toMatchObject({ code: 'WORK_FAILED' })
    await expect.poll(site.counts).toMatchObject({ completed: 297, failed: 3 })
    expect(await site.stored()).toEqual(upTo(300).filter((n) => n % 100 !== 42))
    expect(failures.toSorted((a, b) => Number(a) - Number(b))).toEqual([42, 142, 242])
    expect(site.batches.filter((pages) => pages.join() === '142')).toHaveLength(3)
  })

  it('tells the truth about each cancellation', async () => {
    await using site = await open(kind, { options: { maxBatchSize: 5 } })
    const handles = await site.job.startMany(site.hf, items(upTo(200)))
    await site.worker.start()
    const cancelled = new Set<number>()
    // The jobs that have just been written are the leaders and followers whose end is closest.
    for (const tried = new Set<number>(); tried.size < 200;) {
      const n =
        site.batches.at(-1)?.find((page) => !tried.has(page)) ?? upTo(200).find((page) => !tried.has(page))
      tried.add(n as number)
      if (await handles[n as number]?.cancel()) cancelled.add(n as number)
    }
    await until(async () => {
      const { completed = 0, cancelled: ended = 0 } = await site.counts()
      return completed + ended === 200
    })
    expect(await site.stored()).toEqual(upTo(200).filter((n) => !cancelled.has(n)))
    expect(await site.counts()).toMatchObject({ completed: 200 - cancelled.size })
  })

  it('cannot cancel a leader that has committed, while it runs further batches', async () => {
    const outcomes: boolean[] = []
    const [second, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    await using site = await open(kind, {
      options: { concurrencyPerWorker: 1 },
      afterWrites: (pages, tx) =>
        pages[0] === 1 &&
        tx.afterCommit(() => {
          second.resolve()
          return resumed.promise
        }),
    })
    const [leader] = await site.job.startMany(site.hf, items(upTo(3)))
    const draining = site.worker.drain()
    await second.promise
    outcomes.push((await leader?.cancel()) as boolean)
    resumed.resolve()
    await draining
    expect([outcomes, await site.stored(), await leader?.state()]).toEqual([[false], [0, 1, 2], 'completed'])
  })

  it('never mixes tenants or priorities, and runs each batch in its context', async () => {
    const tenant = new AsyncLocalStorage<number>()
    const seen = new Set<string>()
    await using site = await open(kind, {
      hf: {
        context: {
          capture: () => tenant.getStore(),
          restore: (value, run) => tenant.run(Number(value), run),
        },
      },
      afterWrites: (pages) => seen.add(`${tenant.getStore()} ${[...new Set(pages.map((n) => n % 4))]}`),
    })
    for (const n of upTo(120))
      await tenant.run(n % 2, () => site.job.start(site.hf, n, { priority: n % 4 < 2 ? 0 : 5 }))
    await site.worker.drain()
    expect(await site.stored()).toEqual(upTo(120))
    expect([...seen].sort()).toEqual(['0 0', '0 2', '1 1', '1 3'])
    expect(site.batches.length).toBeLessThan(60)
  })

  it("applies the worker's schema to each input, and holds back only the job that it rejects", async () => {
    await using site = await open(kind)
    const starter = site.hf.job('index', (_: number) => {}, { schema: v.number() })
    const schema = v.pipe(v.number(), v.notValue(30), v.toMinValue(5))
    await starter.startMany(site.hf, items(upTo(50)))
    await site.hf.worker([site.hf.batchJob('index', site.index, { schema })]).start()
    await expect.poll(site.counts).toMatchObject({ completed: 49, waiting: 1 })
    expect(await site.stored()).toEqual(upTo(50).flatMap((n) => (n === 30 ? [] : Math.max(5, n))))
  })

  it('stops taking jobs when an operator pauses the kind', async () => {
    async function pause(): Promise<void> {
      await createAdmin(site.hf).run(
        { action: 'workers.pause', filter: { name: 'index' } },
        { actor: 'operator' },
      )
    }
    await using site = await open(kind, {
      options: { concurrencyPerWorker: 1 },
      afterWrites: (pages, tx) => pages[0] === 0 && tx.afterCommit(pause),
    })
    await site.job.startMany(site.hf, items(upTo(50)))
    await site.worker.drain()
    expect(await site.stored()).toEqual([0])
  })

  it("commits once under alwaysReplay, and as a saga's child", async () => {
    await using site = await open(kind)
    const saga = site.hf.saga('crawl', (s) =>
      Promise.all([100, 101].map((n) => s.child(`page ${n}`, site.job, n))),
    )
    await site.job.startMany(site.hf, items(upTo(40)))
    const crawl = await saga.start(site.hf)
    await site.hf.worker([site.job, saga], { alwaysReplay: true }).drain()
    expect([await crawl.state(), await site.stored()]).toEqual(['completed', [...upTo(40), 100, 101]])
  })

  it('rejects the options that need each job to be claimed', async () => {
    await using site = await open(kind)
    for (const options of [{ rate: { limit: 1, perMs: 1 } }, { ordered: true }, { maxBatchSize: 0 }])
      expect(() => site.hf.batchJob('other', site.index, options as never)).toThrow(/hf\.batchJob/)
  })
})
