/** Sagas continue after the database loses a reply or temporarily rejects writes. */

import { HoldfastError } from 'holdfast'
import { failpoints } from 'holdfast/internal/testing'
import { afterEach, expect, it } from 'vitest'
import { freshPool } from '#support/postgres'
import { postgres } from '#support/store-engines'
import { startWorker, stores } from '../stores.ts'

afterEach(() => failpoints.reset())

it.each(stores)('a saga runs if the reply to its start is lost, on $name', async ({ open }) => {
  await using opened = await open()
  const { hf } = opened
  const job = hf.saga('job', (s) => s.step('work', () => 'done'))
  await using _worker = await startWorker(hf, [job])
  failpoints.arm('work.journal.after', 'throw', { times: 1 })
  const handle = await job.start(hf, undefined)
  expect(await handle.result()).toBe('done')
})

it.each(stores)(
  'sagas continue after the database has rejected each of their writes for a while, on $name',
  async ({ open }) => {
    await using opened = await open()
    const { hf } = opened
    const job = hf.saga('job', async (s) => {
      await s.step('first', () => 1)
      await s.sleep('parked', 100)
      return s.step('second', () => 'done')
    })
    await using _worker = await startWorker(hf, [job])
    const handles = await Promise.all([1, 2, 3].map(() => job.start(hf, undefined)))
    failpoints.arm(
      'work.journal.before',
      () => {
        throw new HoldfastError('STATEMENT_FAILED', { sqlState: '25006', hint: undefined }, {})
      },
      { times: 12 },
    )
    expect(await Promise.all(handles.map((handle) => handle.result()))).toEqual(['done', 'done', 'done'])
  },
)

it('a connection whose server rejects writes is replaced', async () => {
  await using database = await freshPool({ max: 1 })
  const store = postgres(database.pool)
  await store.execute('create table written (id integer)')
  await database.pool.query('set default_transaction_read_only = on')
  const write = () =>
    store.transaction((tx) => tx.execute('insert into written values (1)'), { retry: { maxAttempts: 1 } })
  await expect(write()).rejects.toMatchObject({ code: 'STORE_UNAVAILABLE', outcome: 'not-applied' })
  expect(await write()).toBe(1)
})
