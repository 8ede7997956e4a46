/** Forces the interleavings in which a claim could take a later item of a key before an earlier one. */
import { createHash } from 'node:crypto'
import { sql } from 'holdfast'
import pg from 'pg'
import { afterEach, expect, it } from 'vitest'
import { type FreshHoldfast, freshHoldfast } from '#support/fresh-holdfast'
import { until } from '#support/wait'
import { failpoints } from '../../../src/api/testing/index.ts'
import { deferred } from '../../../src/core/time/deferred.ts'

const LEASE = "holdfast.holdfast_lease where scope = 'work-runners/members'"

const inputs = (length: number) => Array.from({ length }, (_, input) => ({ input }))

/** Stands in for a worker that freezes during a claim, with the lock of the kind's limits and of these items. */
async function frozenClaim({ url, query }: FreshHoldfast, ids: readonly unknown[] = []) {
  const client = new pg.Client(url)
  await client.connect()
  await client.query('begin')
  const lockId = createHash('sha256').update('holdfast work\nsync').digest().readBigInt64BE()
  await client.query('select pg_advisory_xact_lock($1)', [lockId])
  await client.query('select from holdfast.holdfast_work where id = any($1) for update', [ids])
  const waiting = `
    select from pg_stat_activity
    where datname = current_database() and wait_event = 'advisory' and query_start < now() - interval '1 s'`
  return { blocksAnother: async () => (await query(waiting)).length > 0, end: () => client.end() }
}

afterEach(() => failpoints.reset())

it('keeps the order of a key if a worker gets a new lease during a claim under its lost one', async () => {
  await using fresh = await freshHoldfast('postgres')
  const { hf, query } = fresh
  const begun: number[] = []
  const job = hf.job('sync', (n: number) => void begun.push(n), { key: () => 'acme', concurrencyPerKey: 1 })
  const handles = await job.startMany(hf, inputs(3))
  const [hasNewLease, hasClaimed] = [deferred<void>(), deferred<void>()]
  let picks = 0
  failpoints.arm('work.picked', async () => {
    if (++picks > 1) return hasNewLease.promise
    failpoints.arm('lease.keeper.acquired', async () => {
      if ((await query(`select from ${LEASE}`)).length === 0) return
      hasNewLease.resolve()
      await hasClaimed.promise
    })
    // While a worker is frozen, another one revokes its lease, and the cleanup deletes the row.
    await query(`delete from ${LEASE}`)
  })
  failpoints.arm('work.claimed', () => hasClaimed.resolve())
  await hf.worker([job]).start()
  await Promise.all(handles.map((handle) => handle.result()))
  expect(begun).toEqual([0, 1, 2])
})

it('keeps the order of a key if its first item is claimed and released while a claim waits', async () => {
  await using fresh = await freshHoldfast('postgres')
  const { hf, query } = fresh
  const mayEnd = deferred<void>()
  const begun: number[] = []
  async function work(n: number): Promise<void> {
    begun.push(n)
    await mayEnd.promise
  }
  const saga = hf.saga('sync', (s, n: number) => s.step('call', () => work(n)), {
    key: () => 'acme',
    concurrencyPerKey: 1,
    concurrencyPerWorker: 1,
  })
  const handles = await saga.startMany(hf, inputs(4))
  await hf.worker([saga]).start()
  await until(() => begun.length === 1)
  const claim = await frozenClaim(fresh)
  mayEnd.resolve()
  await until(claim.blocksAnother)
  // A third worker has claimed the next saga and died, and the saga was released.
  const id = handles[1]?.id ?? ''
  await query(sql`update holdfast.holdfast_work set begun = 1, events = 1, epoch = 2 where id = ${id}`)
  await claim.end()
  await Promise.all(handles.map((handle) => handle.result()))
  expect(begun).toEqual([0, 1, 2, 3])
})

it('does not skip the jobs that the claim of another worker has locked', async () => {
  await using fresh = await freshHoldfast('postgres')
  const { hf } = fresh
  const begun: number[] = []
  const job = hf.job('sync', (n: number) => void begun.push(n), { key: () => 'acme', concurrencyPerKey: 1 })
  const handles = await job.startMany(hf, inputs(3))
  const claim = await frozenClaim(fresh, [handles[0]?.id])
  await Promise.all([hf.worker([job]).start(), until(claim.blocksAnother).then(claim.end)])
  await Promise.all(handles.map((handle) => handle.result()))
  expect(begun).toEqual([0, 1, 2])
})
