/** With few busy keys, one statement claims the next job of each. It must not overlook what the scheduler would pick. */
import { createHash } from 'node:crypto'
import { type OwnTransaction, silentLog, sql } from 'holdfast'
import { expect, it } from 'vitest'
import { openHoldfast } from '#support/database/open-holdfast'
import { freshHoldfast } from '#support/fresh-holdfast'
import { until } from '#support/wait'
import { deferred } from '../../../src/core/time/deferred.ts'

const keyOf = (input: string) => input.replace(/:.*/, '')
const PER_KEY = { key: keyOf, concurrencyPerKey: 1 }
const LOCK_ID = createHash('sha256').update('holdfast work\nsync').digest().readBigInt64BE()
/** A claim normally gives up after 100 ms, which a test on a busy machine could miss. */
const WAIT_FOR_LIMITS = 'alter function holdfast.holdfast_work_lock_limits set lock_timeout = 0'

const inputs = (key: string, length: number, priority = 0) =>
  Array.from({ length }, (_, n) => ({ input: `${key}:${n}`, priority }))

async function open(options = {}, work = (_: string): unknown => undefined) {
  const fresh = await freshHoldfast('postgres', { log: silentLog })
  const begun: string[] = []
  async function run(input: string): Promise<void> {
    begun.push(input)
    await work(input)
  }
  const job = fresh.hf.job('sync', run, { ...PER_KEY, ...options })
  /** Starts a worker, and returns the first jobs that it begins. */
  async function first(count: number): Promise<string[]> {
    await fresh.hf.worker([job]).start()
    await until(() => begun.length >= count)
    return begun.slice(0, count)
  }
  return { ...fresh, job, begun, first }
}

/** Waits until a claim has taken its snapshot, and is waiting for a lock of this transaction. */
function untilClaimWaits(tx: OwnTransaction): Promise<unknown> {
  const waiters = 'select from pg_locks where not granted and pg_backend_pid() = any(pg_blocking_pids(pid))'
  return until(async () => (await tx.query(waiters)).length > 0, { intervalMs: 1 })
}

it('commits the end of a job together with the claim of the next one of its key', async () => {
  await using shop = await open()
  await shop.query(`create table written (xid bigint, phase text);
    create function record_write() returns trigger language plpgsql
      as 'begin insert into public.written values (txid_current(), new.phase); return null; end';
    create trigger record_write after update on holdfast.holdfast_work for each row execute function record_write()`)
  await shop.job.startMany(shop.hf, [...inputs('a', 300), ...inputs('b', 300)])
  const begun = await shop.first(60)
  expect(begun.filter((input) => keyOf(input) === 'b').length).toBeGreaterThan(20)
  const shared = await shop.query('select from written group by xid having count(distinct phase) = 2')
  expect(shared).not.toEqual([])
})

it('runs a delayed job before the jobs of its key that became due later', async () => {
  await using shop = await open()
  const delayed = await shop.job.start(shop.hf, 'a:delayed', { delayMs: 50 })
  await until(async () => (await delayed.state()) === 'queued')
  await shop.job.startMany(shop.hf, inputs('a', 30))
  expect(await shop.first(2)).toEqual(['a:delayed', 'a:0'])
})

it.each([
  ['is the oldest', [{ input: 'old', id: 'old' }, ...inputs('a', 30)]],
  ['has a priority, behind a long backlog', [...inputs('a', 300), { input: 'old', id: 'old', priority: 5 }]],
])('runs a job that was started before its kind had a key, and %s', async (_, items) => {
  await using shop = await open()
  for (const some of [items.slice(0, -1), items.slice(-1)]) await shop.job.startMany(shop.hf, some)
  await shop.query("update holdfast.holdfast_work set work_key = null where id = 'old'")
  expect(await shop.first(2)).toContain('old')
})

it('takes the oldest jobs if there are more keys than slots', async () => {
  await using shop = await open({ concurrencyPerWorker: 2 })
  await shop.job.startMany(
    shop.hf,
    [...'zyxcba'].flatMap((key) => inputs(key, 1)),
  )
  expect(await shop.first(2)).toEqual(['z:0', 'y:0'])
})

it('respects the priorities within a key', async () => {
  await using shop = await open()
  await shop.job.startMany(shop.hf, [...inputs('a', 30), { input: 'a:urgent', priority: 5 }])
  expect(await shop.first(2)).toEqual(['a:urgent', 'a:0'])
})

it('gives a free slot to another key if the most urgent key has jobs of several priorities', async () => {
  await using shop = await open({ concurrencyPerKey: 2, concurrencyPerWorker: 4 })
  await shop.job.startMany(shop.hf, [...inputs('a', 30, 5), ...inputs('a', 30, 4), ...inputs('b', 30)])
  expect((await shop.first(4)).map(keyOf)).toEqual(['a', 'a', 'b', 'b'])
})

it('ends an overdue job of a busy key while another key has a backlog', async () => {
  const mayEnd = deferred<void>()
  await using shop = await open({}, async (input) => {
    if (input === 'a:0') await mayEnd.promise
    if (input !== 'b:5') return
    await shop.query(`update holdfast.holdfast_work set cancel = 1, deadline_at_ms = 1 where id = 'late'`)
  })
  await shop.job.startMany(shop.hf, [{ input: 'a:0' }, { input: 'a:1', id: 'late' }, ...inputs('b', 300)])
  await shop.first(12)
  const late = await shop.query(`select begun from holdfast.holdfast_work where id = 'late'`)
  mayEnd.resolve()
  expect(late).toEqual([{ begun: 1 }])
})

it('keeps the order of a key if its next job is claimed and released while a claim waits', async () => {
  const mayEnd = deferred<void>()
  await using shop = await open({}, () => mayEnd.promise)
  const [, next] = await shop.job.startMany(shop.hf, inputs('a', 30))
  await shop.query(WAIT_FOR_LIMITS)
  await shop.hf.worker([shop.job], { pollIntervalMs: 5_000 }).start()
  await until(() => shop.begun.length === 1)
  await shop.hf.transaction(async (tx) => {
    await tx.query(sql`select 1 from pg_advisory_xact_lock(${LOCK_ID})`)
    await tx.execute(sql`update holdfast.holdfast_work set begun = 1, epoch = 2 where id = ${next?.id ?? ''}`)
    mayEnd.resolve()
    await untilClaimWaits(tx)
  })
  await until(() => shop.begun.length >= 3)
  expect(shop.begun.slice(0, 3)).toEqual(['a:0', 'a:1', 'a:2'])
})

it('keeps the order of a key if the worker parks its own job for a retry while its claim waits', async () => {
  const [mayFail, mayEnd] = [deferred<void>(), deferred<void>()]
  await using shop = await open({ retry: { initialDelayMs: 300 } }, async (input) => {
    await (input === 'a:0' ? mayFail : mayEnd).promise
    if (input === 'a:0' && shop.begun.length === 2) throw new Error('the first attempt fails')
  })
  await shop.job.startMany(shop.hf, [{ input: 'a:0', id: 'first' }, { input: 'a:1' }, ...inputs('b', 30)])
  await shop.query(WAIT_FOR_LIMITS)
  await shop.hf.worker([shop.job], { parkDelayMs: 0 }).start()
  await until(() => shop.begun.length === 2)
  await shop.hf.transaction(async (tx) => {
    await tx.query(sql`select 1 from pg_advisory_xact_lock(${LOCK_ID})`)
    mayEnd.resolve()
    await untilClaimWaits(tx)
    mayFail.resolve()
    const isDue = `select from holdfast.holdfast_work
      where id = 'first' and poll_at_ms < extract(epoch from clock_timestamp()) * 1000`
    // On a stalled machine, the retry can begin before the job has been parked.
    await until(async () => shop.begun.length > 2 || (await tx.query(isDue)).length > 0, { intervalMs: 1 })
  })
  const ofKey = () => shop.begun.filter((input) => keyOf(input) === 'a')
  await until(() => ofKey().length === 3)
  expect(ofKey()).toEqual(['a:0', 'a:0', 'a:1'])
})

it.each([1, 2])(
  'keeps the order and a limit of %i per key with three workers, and serves every key',
  async (limit) => {
    const [KEYS, JOBS] = [[...'abc'], 50]
    await using shop = await open()
    const running = new Map<string, number>()
    let [mostRunning, done] = [0, 0]
    async function work(input: string): Promise<void> {
      const key = keyOf(input)
      shop.begun.push(input)
      running.set(key, (running.get(key) ?? 0) + 1)
      mostRunning = Math.max(mostRunning, running.get(key) ?? 0)
      // The first key cannot finish unless the keys behind its backlog run too.
      if (input === 'a:30') await until(() => KEYS.every((other) => shop.begun.includes(`${other}:20`)))
      await shop.query('select')
      running.set(key, (running.get(key) ?? 0) - 1)
      done += 1
    }
    // Two workers can begin their jobs in either order, so a trigger records the order of the claims.
    await shop.query(`create table claims (n serial, place integer, key text);
    create function record_claim() returns trigger language plpgsql
      as 'begin insert into public.claims (place, key) values (new.place, new.work_key); return null; end';
    create trigger record_claim after update on holdfast.holdfast_work
      for each row when (new.epoch > old.epoch) execute function record_claim()`)
    const instances = [1, 2, 3].map(() => openHoldfast(shop.url))
    try {
      for (const hf of instances)
        await hf.worker([hf.job('sync', work, { key: keyOf, concurrencyPerKey: limit })]).start()
      await shop.job.startMany(
        shop.hf,
        KEYS.flatMap((key) => inputs(key, JOBS)),
      )
      await until(() => done === KEYS.length * JOBS)
    } finally {
      await Promise.all(instances.map((hf) => hf.close()))
    }
    expect(mostRunning).toBeLessThanOrEqual(limit)
    expect(new Set(shop.begun).size).toBe(shop.begun.length)
    const overtaken = `select from claims as earlier join claims as later using (key)
    where earlier.place < later.place and earlier.n > later.n and earlier.xmin <> later.xmin`
    expect(await shop.query(overtaken)).toEqual([])
  },
)
