/** Retention deletes ended sagas with their calls and signals, and keeps all other rows. */

import { describe, expect, it } from 'vitest'
import { openSqlite } from '../../../../../../test/support/sqlite.ts'
import { sqlite } from '../../../../../../test/support/store-engines.ts'
import { until } from '../../../../../../test/support/wait.ts'
import { type Clock, systemClock } from '../../../../src/core/time/clock.ts'
import { sql } from '../../../../src/store/sql/sql.ts'
import type { Store } from '../../../../src/store/store.ts'
import { Barriers } from '../../../../src/workflows/saga/execution/barriers.ts'
import { pruneBarriers, purgeEnded } from '../../../../src/workflows/saga/runner/retention.ts'
import { saga } from '../engine.ts'
import { reusedStores as stores } from '../reused.ts'
import { quick, startRunner } from '../stores.ts'

const once = async (s: { step(name: string, work: () => number): Promise<number> }) => s.step('work', () => 1)
const done = saga('done', once)

/** Counts the rows in each saga table. */
async function rows(store: Store): Promise<Record<string, number>> {
  const count = async (table: string) =>
    Number((await store.query<{ n: unknown }>(sql`select count(*) as n from ${store.table(table)}`))[0]?.n)
  return {
    sagas: await count('saga'),
    entries: await count('saga_call'),
    signals: await count('saga_signal'),
  }
}

describe.each(stores)('retention on $name', ({ open }) => {
  it('prunes rows of participants, but not while an older saga may compensate', async () => {
    await using opened = await open()
    const { store } = opened
    const barriers = new Barriers()
    await done.start(store, undefined)
    await barriers.of(store).transaction({ saga: 'a', step: 'charge', phase: 'do', epoch: 1n }, async () => 1)
    await store.execute('update holdfast_saga set started_at_ms = started_at_ms - 900000')
    await store.execute('update holdfast_idempotency_record set recorded_at_ms = recorded_at_ms - 900000')
    const left = async () => {
      await pruneBarriers(store, barriers, { olderThanMs: 600_000, signal: new AbortController().signal })
      return store.read('select 1 from holdfast_idempotency_record')
    }
    expect(await left()).toHaveLength(2)
    await store.execute('update holdfast_saga set ended_at_ms = started_at_ms')
    expect(await left()).toEqual([])
  })

  it('deletes ended sagas by age and name, and keeps waiting and stuck sagas', async () => {
    await using opened = await open()
    const { store } = opened
    const waits = saga('waits', async (s) => s.receive('go'))
    const stuck = saga('stuck', async (s) => {
      const no = () => {
        throw new Error('no')
      }
      await s.step('a', () => 1, { compensate: no, compensateRetry: { maxAttempts: 1, ...quick } })
      no()
    })
    const [mine, other] = [saga('mine', once), saga('other', once)]
    await using _default = await startRunner(store, [done, waits, stuck])
    await using _mine = await startRunner(store, [mine])
    await using _other = await startRunner(store, [other])
    for (const definition of [done, mine, other]) await definition.run(store, undefined)
    await waits.start(store, undefined, { id: 'waits' })
    await expect(stuck.run(store, undefined)).rejects.toMatchObject({ code: 'SAGA_STUCK' })
    expect(await purgeEnded(store, { olderThanMs: 60_000 })).toBe(0)
    await store.execute(
      sql`update ${store.table('saga')} set ended_at_ms = ended_at_ms - 61000 where ended_at_ms is not null`,
    )
    expect(await purgeEnded(store, { olderThanMs: 60_000, names: ['mine'] })).toBe(1)
    expect(await purgeEnded(store, { olderThanMs: 60_000 })).toBe(2)
    const left = await store.query<{ name: string }>(
      sql`select name from ${store.table('saga')} order by name`,
    )
    expect(left.map((row) => row.name)).toEqual(['stuck', 'waits'])
  })
})

it('a runner periodically deletes ended sagas with their calls and signals', async () => {
  await using opened = await (stores[0] as (typeof stores)[number]).open()
  const asked: number[] = []
  // Shorten sleeps of 30 s or more to 5 ms. Only the retention loop sleeps that long.
  const clock: Clock = {
    ...systemClock,
    sleep(ms, signal) {
      if (ms >= 30_000) asked.push(ms)
      return systemClock.sleep(ms >= 30_000 ? 5 : ms, signal)
    },
  }
  await using store = sqlite({ open: () => openSqlite(opened.at), synchronous: 'normal', clock })
  const told = saga('told', async (s) => s.receive<number>('go'))
  await using _runner = await startRunner(store, [told], { retentionMs: 1 })
  const handle = await told.start(store, undefined, { id: 'a' })
  await handle.signal('go', 7)
  const gone = async () => Object.values(await rows(store)).every((n) => n === 0)
  await until(gone, { what: 'the saga, its entries and its signal to be removed' })
  expect(Math.max(...asked)).toBeLessThanOrEqual(90_000)
})
