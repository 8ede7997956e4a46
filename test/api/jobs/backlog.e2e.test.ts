/** In a backlog, one statement completes some jobs and claims the next. A trigger counts the writes from outside. */
import { createHash } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { createAdmin } from 'holdfast/admin'
import { describe, expect, it, onTestFinished } from 'vitest'
import { manualClock } from '#support/manual-clock'
import { storeOf } from '#support/store-at'
import { until } from '#support/wait'
import { setFailpointHook } from '../../../src/core/diagnostics/failpoint.ts'
import { deferred } from '../../../src/core/time/deferred.ts'
import { sql } from '../../../src/index.ts'
import { freshShop } from '../messages/shop.ts'

const inputs = (length: number) => Array.from({ length }, (_, input) => ({ input }))

const RECORD_WRITES = `create table written (xid bigint, phase text);
  create function record_write() returns trigger language plpgsql
    as 'begin insert into public.written values (txid_current(), new.phase); return null; end';
  create trigger record_write after update on holdfast.holdfast_work for each row execute function record_write()`

describe('a backlog of jobs', () => {
  it.each([
    ['one kind', 1, {}, undefined],
    ['a limit', 1, { concurrency: 10 }, undefined],
    ["a concurrency limit below the worker's capacity", 1, { concurrency: 4 }, undefined],
    ['a limit per key', 1, { key: (n: number) => `customer-${n % 50}`, concurrencyPerKey: 1 }, undefined],
    ['three kinds', 3, {}, undefined],
    ['three kinds that share ten slots', 3, {}, 10],
  ])(
    "updates each job's row only twice, and commits completions together with new claims, given %s",
    async (_, kinds, options, concurrency) => {
      const { hf } = await freshShop('postgres')
      // If a busy machine stalls for 100 ms, the worker hands its prefetched jobs back, which adds two writes to each.
      const clock = manualClock({ nowMs: Date.now() })
      Object.assign(storeOf(hf), { clock })
      for (const statement of RECORD_WRITES.split(/;\n/)) await hf.transaction((tx) => tx.execute(statement))
      const jobs = inputs(kinds).map(({ input }) => hf.job(`mail-${input}`, (n: number) => n, options))
      for (const job of jobs) await job.startMany(hf, inputs(300 / kinds))
      void hf.worker(jobs, { ...(concurrency && { concurrency }) }).start()
      const unfinished = () =>
        hf.transaction((tx) => tx.query('select 1 from holdfast.holdfast_work where ended_at_ms is null'))
      await until(async () => (await clock.advance(0).then(unfinished)).length === 0)

      const [counts] = await hf.transaction((tx) =>
        tx.query(`select sum(n)::int as writes, count(*) filter (where phases = 2)::int as shared
        from (select count(*) as n, count(distinct phase) as phases from written group by xid) as commits`),
      )
      expect(counts?.writes).toBe(600)
      // A claim that follows a poll shares no commit with completions, and a slow machine polls more often, so the
      // exact number varies.
      expect(counts?.shared).toBeGreaterThan(0)
    },
  )

  it.each([
    ['short jobs', {}, () => {}],
    [
      'a rate, and slots that become free during a claim',
      { rate: { limit: 1_000, perMs: 1_000 } },
      (n: number) => sleep(n % 12),
    ],
  ])('respects priorities between kinds that share their slots, given %s', async (_, options, work) => {
    const { hf } = await freshShop('postgres')
    const begun: string[] = []
    const [mail, report] = ['mail', 'report'].map((name) =>
      hf.job(
        name,
        async (n: number) => {
          begun.push(name)
          await work(n)
        },
        options,
      ),
    )
    const handles = [
      ...((await report?.startMany(hf, inputs(60))) ?? []),
      ...((await mail?.startMany(
        hf,
        inputs(60).map((item) => ({ ...item, priority: 5 })),
      )) ?? []),
    ]
    await hf
      .worker(
        [mail, report].flatMap((job) => job ?? []),
        { concurrency: 4 },
      )
      .start()
    await Promise.all(handles.map((handle) => handle.result()))
    expect(begun).toEqual([...Array(60).fill('mail'), ...Array(60).fill('report')])
  })

  it('runs each job once and keeps its epoch exact if the epoch exceeds 2^53', async () => {
    const { hf } = await freshShop('postgres')
    let attempts = 0
    const job = hf.job('mail', (_: number) => void attempts++)
    const handles = await job.startMany(hf, inputs(100))
    await hf.transaction((tx) => tx.execute(sql`update holdfast.holdfast_work set epoch = ${2n ** 53n}`))
    await hf.worker([job]).start()
    await Promise.all(handles.map((handle) => handle.result()))
    const epochs = await hf.transaction((tx) =>
      tx.query('select distinct epoch::text from holdfast.holdfast_work'),
    )
    expect({ attempts, epochs }).toEqual({ attempts: 100, epochs: [{ epoch: String(2n ** 53n + 1n) }] })
  })

  it('stops claiming jobs while the database rejects the completions of earlier ones', async () => {
    const { hf } = await freshShop('postgres')
    const run = (statement: string) => hf.transaction((tx) => tx.execute(statement))
    // A sequence counts the attempts, because a rollback does not undo it.
    await run(`create sequence refusals; create function refuse() returns trigger language plpgsql
      as $$ begin perform nextval('refusals'); raise 'the disk is full'; end $$`)
    await run(`create trigger refuse before update on holdfast.holdfast_work
      for each row when (new.phase = 'completed') execute function refuse()`)
    let begun = 0
    const job = hf.job('mail', (_: number) => void begun++)
    const handles = await job.startMany(hf, inputs(200))
    await hf.worker([job]).start()
    await until(async () => (await run('select from refusals where last_value >= 120')) === 1)
    // The worker must stop starting jobs, because a crash would repeat all whose completion is not saved.
    expect(begun).toBeLessThanOrEqual(20)
    await run('drop function refuse() cascade')
    await Promise.all(handles.map((handle) => handle.result()))
    expect(begun).toBe(200)
  })

  it('does not let later jobs of a key overtake a due retry whose row is locked', async () => {
    const { hf } = await freshShop('postgres')
    const [isLocked, mayUnlock] = [deferred<void>(), deferred<void>()]
    const begun: number[] = []
    async function work(n: number) {
      if (begun.push(n) === 1) throw new Error('the first attempt fails')
      if (n >= 100) await isLocked.promise
    }
    const job = hf.job('sync', work, {
      key: (n) => `customer-${n % 200 === 0 ? 0 : n}`,
      concurrencyPerKey: 1,
      retry: { initialDelayMs: 3_600_000 },
    })
    const first = await job.start(hf, 0)
    await hf.worker([job]).start()
    const admin = createAdmin(hf)
    await until(async () => (await admin.work({ filter: { state: 'retrying' } }))?.items.length === 1)
    const later = await job.startMany(hf, inputs(400).slice(1))
    await until(() => begun.filter((n) => n >= 100).length === 10)
    await admin.run({ action: 'work.retry', filter: { ids: [first.id] } }, { actor: 'ann' })
    // Lock the job's row, as happens when two workers both release the jobs of a crashed worker.
    const locking = hf.transaction(async (tx) => {
      await tx.query(sql`select from holdfast.holdfast_work where id = ${first.id} for update`)
      isLocked.resolve()
      await mayUnlock.promise
    })
    await until(() => begun.includes(399))
    // Let the worker try several more claims, in which only the blocked key has jobs left.
    let claims = 0
    setFailpointHook((name) => void (name === 'work.picked' && claims++))
    onTestFinished(() => setFailpointHook(undefined))
    await until(() => claims > 5)
    mayUnlock.resolve()
    await Promise.all([locking, ...[first, ...later].map((handle) => handle.result())])
    expect(begun.filter((n) => n % 200 === 0)).toEqual([0, 0, 200])
  })

  it('completes running jobs while another process holds the advisory lock for their concurrency limit', async () => {
    const { hf } = await freshShop('postgres')
    const mayEnd = deferred<void>()
    let begun = 0
    const job = hf.job('mail', (_: number) => (++begun <= 10 ? mayEnd.promise : undefined), {
      concurrency: 10,
    })
    const handles = await job.startMany(hf, inputs(50))
    await hf.worker([job]).start()
    await until(() => begun === 10)
    const lockId = createHash('sha256').update('holdfast work\nmail').digest().readBigInt64BE()
    await hf.transaction(async (tx) => {
      await tx.query(sql`select 1 from pg_advisory_xact_lock(${lockId})`)
      mayEnd.resolve()
      await until(
        async () =>
          (await tx.query("select 1 from holdfast.holdfast_work where phase = 'completed'")).length === 10,
      )
      expect(begun).toBe(10)
    })
    await Promise.all(handles.map((handle) => handle.result()))
    expect(begun).toBe(50)
  })
})
