import { sql } from 'holdfast'
import { describe, expect, it } from 'vitest'
import { openSqlite } from '#support/sqlite'
import { sqlite } from '#support/store-engines'
import { inThisRun } from '#support/stores'
import { until } from '#support/wait'
import { readInFlight } from '../../../src/admin/queries/work-in-flight.ts'
import { judgeWork, readWorkFacts } from '../../../src/maintenance/doctor/work.ts'
import type { Store } from '../../../src/store/store.ts'
import { startWorker, stores } from '../stores.ts'

const levels = async (store: Store) =>
  judgeWork(await readWorkFacts(store)).map(({ level, check }) => `${level} ${check}`)

describe.each(inThisRun(stores))('readInFlight on $name', ({ open }) => {
  it('distinguishes running, unattended, overdue and stuck sagas', async () => {
    await using opened = await open()
    const { hf, store } = opened
    const fine = hf.saga('fine', async (s) => s.step('one', () => 1))
    const stuck = hf.saga('stuck', async (s) => {
      await s.step('pay', () => 1, {
        compensate: () => {
          throw Object.assign(new Error('the bank says no'), { final: true })
        },
      })
      throw new Error('no')
    })
    const waits = hf.saga('waits', (s) => s.receive('go'))
    const busy = hf.saga('busy', (s) =>
      s.step('work', ({ signal }) => new Promise((resolve) => signal.addEventListener('abort', resolve))),
    )
    expect(await readInFlight(store)).toEqual({
      inFlight: 0,
      isCapped: false,
      stuck: 0,
      oldestAgeMs: 0,
      unattended: 0,
      overdue: 0,
      withoutWorker: [],
      stepMs: undefined,
      stuckWork: [],
    })
    await waits.start(hf, undefined, { id: 'w' })
    expect(await readInFlight(store)).toMatchObject({ inFlight: 1, unattended: 1, overdue: 0 })
    expect(await levels(store)).toEqual(['warning work-unattended'])

    const worker = await startWorker(hf, [fine, stuck, waits])
    await fine.run(undefined)
    await expect(stuck.run(undefined, { id: 's' })).rejects.toThrow(/stuck/)
    await until(async () => (await readInFlight(store)).unattended === 0, {
      what: 'the runner to hold all partitions',
    })
    const found = await readInFlight(store)
    expect(found).toMatchObject({ inFlight: 1, stuck: 1, unattended: 0, overdue: 0 })
    expect(found.stuckWork).toMatchObject([{ id: 's', name: 'stuck' }])
    expect(found.stuckWork[0]?.why).toContain('the bank says no')
    expect(found.stepMs?.p50).toBeGreaterThanOrEqual(0)
    expect(await levels(store)).toEqual(['warning work-stuck'])

    // A high priority moves the poll time into the past. That alone must not make a saga overdue.
    await worker.stop()
    const full = await startWorker(hf, [fine, waits, busy], { concurrency: 1 })
    await busy.start(hf, undefined)
    await fine.start(hf, undefined, { id: 'u', priority: 1_000 })
    await until(async () => (await readInFlight(store)).unattended === 0, {
      what: 'the runner to hold all partitions',
    })
    expect(await readInFlight(store)).toMatchObject({ inFlight: 3, overdue: 0 })
    await store.execute(
      sql`update ${store.table('work')} set started_at_ms = started_at_ms - 120000,
        due_at_ms = due_at_ms - 120000 where id = ${'u'}`,
    )
    const late = await readInFlight(store)
    expect(late).toMatchObject({ inFlight: 3, overdue: 1 })
    expect(late.oldestAgeMs).toBeGreaterThanOrEqual(120_000)
    expect(await levels(store)).toEqual(['warning work-stuck', 'warning work-overdue'])

    await full.stop({ drainTimeoutMs: 0 })
    expect(await readInFlight(store)).toMatchObject({ inFlight: 3, unattended: 3, overdue: 0 })
  })
})

it('readWorkFacts returns undefined for a store without the tables of work', async () => {
  await using store = sqlite({ open: () => openSqlite(':memory:') })
  expect(await readWorkFacts(store)).toBeUndefined()
})
