/** Sagas continue when the leases of their runner expire at a bad moment. */

import { AsyncLocalStorage } from 'node:async_hooks'
import { type SagaContext, sql } from 'holdfast'
import { failpoints } from 'holdfast/internal/testing'
import { afterEach, expect, it } from 'vitest'
import { openStoreAt } from '#support/store-at'
import { until } from '#support/wait'
import type { Store } from '../../../src/store/store.ts'
import { journalOf, startWorker, stores } from '../stores.ts'

async function lowestEpoch(store: Store): Promise<number> {
  const [row] = await store.read<{ epoch: unknown }>(
    sql`select min(epoch) as epoch from ${store.table('lease')} where scope = 'work-runners/members'`,
  )
  return Number(row?.epoch)
}

afterEach(() => failpoints.reset())

it.each(stores)(
  'a saga whose lease expires during the claim runs under the next lease, on $name',
  async ({ open }) => {
    await using opened = await open()
    const { hf, store } = opened
    const epochs: bigint[] = []
    const job = hf.saga('job', (s) =>
      s.step('long', async ({ epoch }) => {
        epochs.push(epoch)
        await new Promise((resolve) => setTimeout(resolve, 300)) // long enough for another poll
        return 'done'
      }),
    )
    const handle = await job.start(hf, undefined)
    let hasPaused = false
    const ttlMs = 600
    failpoints.arm('work.claimed', async () => {
      if (hasPaused) return
      hasPaused = true
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ttlMs) // blocks the whole process
      await until(async () => (await lowestEpoch(store)) >= 2, { intervalMs: 2, what: 'the next lease' })
    })
    await using _worker = await startWorker(hf, [job], { ttlMs })
    expect(await handle.result()).toBe('done')
    expect(hasPaused).toBe(true)
    expect(epochs).not.toContain(1n)
    expect(new Set(epochs).size).toBe(epochs.length) // on a busy machine, the next lease may expire too
  },
)

it.each(stores)('a saga is claimed again if the reply to the claim is lost, on $name', async ({ open }) => {
  await using opened = await open()
  const { hf, store, at } = opened
  await using beside = openStoreAt(at)
  const isHeld = async () => {
    const [row] = await beside.store.read<{ held_epoch: unknown }>(
      sql`select held_epoch from ${store.table('work')} where id = 'one'`,
    )
    return (row?.held_epoch ?? null) !== null
  }
  const code = async (s: SagaContext) => s.step('step', () => 'done')
  await using _worker = await startWorker(hf, [hf.saga('job', code)], { pollIntervalMs: 50 })
  // Fail only the runner's commits, not the commits of the test itself.
  const ofThisTest = new AsyncLocalStorage<true>()
  let lost = false
  failpoints.arm('store.commit.after', async () => {
    if (lost || ofThisTest.getStore() || !(await ofThisTest.run(true, isHeld)) || lost) return
    lost = true
    throw new Error('connection lost')
  })
  const result = ofThisTest.run(true, async () => {
    const handle = await beside.hf.saga('job', code).start(beside.hf, undefined, { id: 'one' })
    return await handle.result()
  })
  expect(await result).toBe('done')
  expect(lost).toBe(true)
})

it.each(stores)(
  'a waiting saga that loses its lease does not leak runner capacity, on $name',
  async ({ open }) => {
    await using opened = await open()
    const { hf, store } = opened
    const ttlMs = 600
    const job = hf.saga('job', async (s) => s.receive('go') as Promise<string>)
    await using _worker = await startWorker(hf, [job], { ttlMs, concurrency: 1, parkDelayMs: 60_000 })
    const handle = await job.start(hf, undefined)
    await until(async () => (await journalOf(hf, handle.id)).includes('go begun'), {
      what: 'the saga to wait',
    })
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ttlMs) // blocks the whole process
    await until(async () => (await lowestEpoch(store)) >= 2, { intervalMs: 2, what: 'the next lease' })
    await handle.signal('go', 'gone')
    expect(await handle.result()).toBe('gone')
  },
)
