/**
 * Tests the behavior after a clock was an hour ahead and has been corrected. A test cannot set the database's
 * clock, so these tests change the stored timestamps instead.
 */

import type { SagaContext } from 'holdfast'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { createOutbox, storeQueue } from '#support/message-engines'
import { startReplication } from '#support/on-store'
import type { StoreAt } from '#support/store-at'
import { freshStore, inThisRun, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import { STORED_TIMES } from '../../../src/maintenance/doctor/future-rows.ts'
import { directBroker } from '../../../src/messaging/broker/direct/direct-broker.ts'
import { sweep } from '../../../src/messaging/queue/retention.ts'
import { acquireLease } from '../../../src/primitives/lease/acquire.ts'
import type { Store } from '../../../src/store/store.ts'
import { holdfast } from '../../cli/run.ts'
import { relayAll } from '../../messaging/idle.ts'
import { openSite, pulledBy, siteOf } from '../../replication/replica/world.ts'
import { move, openWorld } from '../../two-phase/world.ts'
import { type Hf, startWorker } from '../../work/stores.ts'

const HOUR_MS = 3_600_000

afterEach(() => vi.restoreAllMocks())

function advance({ clock }: Store, method: 'now' | 'monotonic', ms: number) {
  const read = clock[method].bind(clock)
  return vi.spyOn(clock, method).mockImplementation(() => read() + ms)
}

describe.each(inThisRun(storeKinds))('after correcting a clock that ran ahead, on %s', (kind) => {
  let opened: StoreAt
  let store: Store
  let hf: Hf
  beforeEach(async () => {
    opened = await freshStore(kind)
    store = opened.store
    hf = opened.hf
    return () => opened[Symbol.asyncDispose]()
  })

  const misdate = (table: string, column: string, where = '1 = 1') =>
    store.execute(`update holdfast_${table} set ${column} = ${Date.now() + HOUR_MS} where ${where}`)
  const count = async (rows: string) => (await store.read(`select 1 from holdfast_${rows}`)).length
  const untilEnded = (sagas: number) =>
    until(async () => (await count('work where ended_at_ms is not null')) >= sagas)

  it('the relay retries a parked message whose due time is implausibly far away, but respects a normal back-off', async () => {
    const outbox = createOutbox(store)
    for (const key of ['a', 'b'])
      await store.transaction((tx) => outbox.publish(tx, { topic: 't', key, payload: 1 }))
    const handle = vi.fn().mockRejectedValue(new Error('refused'))
    const options = {
      broker: directBroker({ handle }),
      retry: { initialDelayMs: 600_000, maxDelayMs: 600_000 },
      log: silentLog,
    }
    await relayAll(store, outbox, options)
    await misdate('outbox_key_queue', 'due_at_ms', "key_queue = 'key/a'")
    handle.mockResolvedValue(undefined)
    await using relay = outbox.relay(options)
    await expect.poll(() => relay.stats().relayed).toBe(1)
    await relay.stop()
    expect(await store.read('select key_queue from holdfast_outbox_key_queue')).toEqual([
      { key_queue: 'key/b' },
    ])
  })

  it('the queue prunes a message with a future timestamp together with the next message', async () => {
    await using queue = storeQueue(store)
    const { signal } = new AbortController()
    await queue.publish(
      ['a', 'b', 'c', 'd'].map((id) => ({
        id,
        topic: 't',
        key: 'k',
        payload: '1',
        headers: { 'holdfast-retention': `${HOUR_MS},${HOUR_MS}` },
        publishedAtMs: 1,
      })),
      { signal },
    )
    await misdate('queue_message', 'appended_at_ms', "message_id in ('a', 'c')")
    await store.execute("update holdfast_queue_message set appended_at_ms = 1 where message_id = 'b'")
    for (let i = 0; i < 2; i++) await sweep(store, signal)
    expect(await store.read('select message_id as id from holdfast_queue_message order by 1')).toEqual([
      { id: 'c' },
      { id: 'd' },
    ])
  })

  it('a schedule continues', async () => {
    const tick = hf.saga('tick', async (_s, _at: Date) => {})
    await store.execute(
      `insert into holdfast_work_schedule (name, last_tick_ms, cron, timezone) values ('often', ${Date.now() + HOUR_MS}, '* * * * * *', 'UTC')`,
    )
    await using _worker = await startWorker(hf, [hf.cron('often', '* * * * * *', tick)])
    await untilEnded(1)
  })

  it('a rate limit starts a new window', async () => {
    const limited = hf.saga('limited', async () => {}, { rate: { limit: 1, perMs: 1_000 } })
    await using _worker = await startWorker(hf, [limited])
    await limited.start(hf, undefined)
    await untilEnded(1)
    await misdate('work_rate_window', 'window_at_ms')
    await limited.start(hf, undefined)
    await untilEnded(2)
  })

  it('a saga without a start delay starts, and its sleep is not cut short', async () => {
    const sleeper = hf.saga('sleeper', (s: SagaContext) => s.sleep('rest', HOUR_MS / 2))
    await sleeper.start(hf, undefined, { priority: 1 })
    await sleeper.start(hf, undefined)
    await misdate('work', 'due_at_ms')
    await misdate('work', 'started_at_ms')
    await using _worker = await startWorker(hf, [sleeper])
    await until(async () => (await count(`work where begun = 1 and poll_at_ms > ${Date.now()}`)) === 2)
  })

  it('a runner retries a step when it sees the clock go back', async () => {
    const work = vi.fn().mockRejectedValueOnce(new Error('once'))
    const retried = hf.saga('retried', (s: SagaContext) =>
      s.step('work', work, { retry: { initialDelayMs: 600_000, maxDelayMs: 600_000 } }),
    )
    // Use leases that are longer than the clock jump. Otherwise a takeover could wake the saga.
    await using _worker = await startWorker(hf, [retried], { ttlMs: HOUR_MS })
    await retried.start(hf, undefined)
    await until(async () => (await count('work where begun = 1 and held_epoch is null')) === 1)
    for (const table of ['work', 'work_call']) await misdate(table, 'due_at_ms')
    await misdate('work', 'parked_at_ms')
    advance(store, 'monotonic', 300_000) // the runner now sees the store's clock as set back
    await untilEnded(1)
    expect(work).toHaveBeenCalledTimes(2)
  })

  it("a replica's pull with a future timestamp confirms no writes, and that timestamp is later replaced or deleted", async () => {
    const { replica } = siteOf('berlin', opened)
    const pulled = (from: string, atMs: number) => replica.answer(pulledBy(from, atMs))
    for (const from of ['oslo', 'paris']) await pulled(from, Date.now() + HOUR_MS)
    await misdate('replica_member', 'pulled_at_ms')
    const change = await store.transaction((tx) => replica.put(tx, 'cart', 'k', []))
    await expect(replica.confirmed(change, { writtenBy: 2, timeoutMs: 1 })).rejects.toMatchObject({
      code: 'REPLICA_NOT_CONFIRMED',
    })
    expect((await replica.staleness()).staleMs).toBeNull()
    await pulled('oslo', 1)
    expect(await count('replica_member where has_ours_at_ms = 1')).toBe(1)
    await using oslo = await openSite('oslo')
    await using _running = startReplication(replica, { peers: { oslo: oslo.link } })
    await until(async () => (await count(`replica_member where has_ours_at_ms > ${Date.now()}`)) === 0)
  })

  it('the next write of a record reaches the other members', async () => {
    const berlin = siteOf('berlin', opened)
    await using paris = await openSite('paris')
    const put = () => store.transaction((tx) => berlin.replica.put(tx, 'customer', 'k', { name: 'Ada' }))
    const ahead = advance(store, 'now', HOUR_MS)
    await put()
    ahead.mockRestore()
    await put()
    const [first, second] = await berlin.sent()
    await expect(paris.receive(first)).rejects.toMatchObject({ code: 'CLOCK_DRIFT' })
    expect(await paris.receive(second)).toBe('merged')
  })

  it('doctor reports rows with future timestamps, but not intended delays', async () => {
    const findings = async () => {
      const outcome = await holdfast([
        'doctor',
        '--json',
        '--store',
        kind === 'sqlite' ? `sqlite:${opened.at}` : opened.at,
      ])
      return outcome.json().findings.filter(({ check }: { check: string }) => check === 'future-rows')
    }
    await store.transaction((tx) =>
      createOutbox(store).publish(tx, { id: 'm1', topic: 't', payload: 1, delayMs: HOUR_MS }),
    )
    await acquireLease(store, { scope: 'jobs', name: 'nightly', owner: 'a', ttlMs: HOUR_MS / 2 })
    expect(await findings()).toMatchObject([{ level: 'ok' }])
    await misdate('outbox_later', 'published_at_ms')
    await misdate('lease', 'until_ms')
    expect(await findings()).toMatchObject([
      { level: 'warning', found: expect.stringContaining('holdfast_lease: 1, for example "jobs/nightly"') },
      { level: 'warning', found: expect.stringContaining('holdfast_outbox_later: 1, for example "m1"') },
    ])
  })
})

it("doctor's list of timestamp columns covers every table that has one, and names no missing column", async () => {
  await using opened = await freshStore('sqlite')
  const rows = await opened.store.read<{ name: string; field: string }>(
    "select replace(t.name, 'holdfast_', '') as name, c.name as field from sqlite_master t, pragma_table_info(t.name) c where t.type = 'table'",
  )
  const timed = rows.filter(({ field }) => field.endsWith('_ms')).map(({ name }) => name)
  expect(new Set(Object.keys(STORED_TIMES))).toEqual(new Set(timed))
  for (const [name, columns] of Object.entries(STORED_TIMES))
    for (const field of Object.values(columns).flat()) expect(rows).toContainEqual({ name, field })
})

it('a coordinator that started while its clock was ahead commits after the correction', async () => {
  await using world = await openWorld('apart')
  await using twoPhase = world.coordinator()
  const ahead = advance(world.log, 'now', HOUR_MS)
  await move(twoPhase, world, 'a')
  ahead.mockRestore()
  const withoutRetry = () =>
    twoPhase.run(
      [world.orders, world.payments],
      async (txs) => {
        for (const tx of txs) await tx.execute("insert into moved (id) values ('b')")
      },
      { retry: { maxAttempts: 1, initialDelayMs: 1, maxDelayMs: 1 } },
    )
  await expect(withoutRetry()).rejects.toMatchObject({ outcome: 'not-applied' })
  await withoutRetry()
  expect((await world.audit()).orders).toEqual(['a', 'b'])
})
