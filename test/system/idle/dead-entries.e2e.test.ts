/**
 * Each delayed job leaves a dead entry at the start of the index that every poll reads. Only a vacuum removes it.
 * @module-tag slow
 */
import pg from 'pg'
import { expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { RETENTION } from '../../../src/work/rows/conditions.ts'

const JOBS = 3_000
const JOBS_PER_SECOND = 100
/** By its claim, its end and its deletion. */
const DEAD_ROWS_PER_JOB = 3
const TABLE = 'holdfast.holdfast_work'

it('a poll passes fewer than 1,000 pages of dead entries before the next autovacuum, at 100 jobs a second', async () => {
  await using db = await freshHoldfast('postgres')
  const client = new pg.Client(db.url)
  await client.connect()
  await using _ = { [Symbol.asyncDispose]: () => client.end() }
  const one = async (text: string) => (await client.query(text)).rows[0]
  const { options } = await one(
    `select coalesce(reloptions, '{}') as options from pg_class where oid = '${TABLE}'::regclass`,
  )
  const setting = async (name: string): Promise<string | undefined> =>
    options.find((option: string) => option.startsWith(`${name}=`))?.split('=')[1] ??
    (await one(`select current_setting('${name}', true) as value`)).value
  await client.query(`alter table ${TABLE} set (autovacuum_enabled = off)`)

  const remind = db.hf.job('remind', () => {}, { concurrencyPerWorker: 100 })
  await remind.startMany(
    db.hf,
    Array.from({ length: JOBS }, (_, n) => ({ input: undefined, delayMs: 1 + (n % 1_000) })),
  )
  await db.hf.worker([remind]).drain({ timeoutMs: 200_000 })
  const { pages } = await one(
    "select pg_relation_size('holdfast.holdfast_work_poll') / current_setting('block_size')::int as pages",
  )

  const keptJobs =
    (JOBS_PER_SECOND * Number((await one(`select max(${RETENTION}) as ms from ${TABLE}`)).ms)) / 1_000
  const deadRows =
    Number(await setting('autovacuum_vacuum_threshold')) +
    Number(await setting('autovacuum_vacuum_scale_factor')) * keptJobs
  expect(keptJobs).toBeGreaterThan(JOBS)
  expect((Number(pages) / JOBS) * (deadRows / DEAD_ROWS_PER_JOB)).toBeLessThan(1_000)
  // Otherwise a vacuum can skip the indexes.
  expect(await setting('vacuum_index_cleanup')).toBe('on')
})
