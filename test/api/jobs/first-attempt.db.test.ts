/**
 * A job's first attempt writes no journal row. Tests that operators and retries still get all the information
 * that they need.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { createAdmin } from 'holdfast/admin'
import { describe, expect, it, onTestFinished } from 'vitest'
import { endLeases, LONG_TTL_MS } from '#support/leases'
import { storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { INTERNALS } from '../../../src/api/internals.ts'
import { setFailpointHook } from '../../../src/core/diagnostics/failpoint.ts'
import { deferred } from '../../../src/core/time/deferred.ts'
import { sql } from '../../../src/index.ts'
import { freshShop, openShop } from '../messages/shop.ts'

type Shop = Awaited<ReturnType<typeof freshShop>>

function callsOf({ hf }: Shop) {
  const { store } = hf[INTERNALS]
  return store.read(sql`select step, outcome from ${store.table('work_call')} where kind = 'step'`)
}

/** A job whose attempts ignore their signal, and end with the test. */
function endlessJob({ hf }: Shop) {
  const [begun, mayEnd] = [[] as string[], deferred<void>()]
  onTestFinished(() => mayEnd.resolve())
  const job = hf.job('charge', (_, { idempotencyKey }) => {
    begun.push(idempotencyKey)
    return mayEnd.promise
  })
  return { job, begun }
}

describe.each(storeKinds)('the first attempt of a job on %s', (kind) => {
  it('writes no journal row if it succeeds, however the job was started', async () => {
    const shop = await freshShop(kind)
    const { hf } = shop
    const job = hf.job('mail', () => 'sent')
    const claimed = await job.start(hf)
    await hf.worker([job]).start()
    await claimed.result()
    await (await job.start(hf)).result()
    await (await hf.transaction((tx) => job.start(tx))).result()

    expect(await callsOf(shop)).toEqual([])
    const details = await createAdmin(hf).workItem(claimed.id)
    expect(details).toMatchObject({
      attempts: 1,
      durationMs: expect.any(Number),
      latestAttempts: [{ number: 1, outcome: 'done', endedAtMs: details?.endedAtMs }],
    })
    expect(details?.latestAttempts[0]?.beganAtMs).toBeGreaterThanOrEqual(Number(details?.startedAtMs))
  })

  it('triggers the warning about repeated effects if an operator reruns the completed job', async () => {
    const { hf } = await freshShop(kind)
    const keys: string[] = []
    const job = hf.job('mail', (_, { idempotencyKey }) => void keys.push(idempotencyKey))
    const handle = await job.start(hf)
    await hf.worker([job]).start()
    await handle.result()

    const admin = createAdmin(hf)
    const retry = { action: 'work.retry', filter: { ids: [handle.id] }, from: 'run' } as const
    expect(JSON.stringify(await admin.run(retry, { actor: 'ann', dryRun: true }))).toContain(
      'may repeat the effect of',
    )
    await admin.run({ ...retry, acceptRepeats: ['run'] }, { actor: 'ann' })
    await until(() => keys.length === 2)
    expect(keys[1]).toBe(keys[0])
  })

  it.each(['stop', 'crash'])('has an unknown outcome after a %s', async (end) => {
    const shop = await freshShop(kind)
    const { job, begun } = endlessJob(shop)
    const handle = await job.start(shop.hf)
    const worker = shop.hf.worker([job], {
      owner: 'first',
      ttlMs: LONG_TTL_MS,
      abandonTimeoutMs: 0,
    })
    await worker.start()
    await until(() => begun.length === 1)
    expect(await callsOf(shop)).toEqual([])

    const { hf } = openShop(shop.url)
    if (end === 'stop') await worker.stop({ drainTimeoutMs: 0 })
    else {
      await endLeases(hf, { owner: 'first' })
      await hf.worker([hf.job('another', () => {})]).start()
    }
    await until(async () => (await callsOf(shop)).length > 0)
    expect(await callsOf(shop)).toEqual([{ step: 'run', outcome: 'failed' }])
    const [attempt] = (await createAdmin(hf).workItem(handle.id))?.latestAttempts ?? []
    expect(attempt).toMatchObject({
      number: 1,
      outcome: 'interrupted',
      worker: expect.stringContaining('first'),
    })
    await worker.stop({ drainTimeoutMs: 0 })
  })

  it('has an unknown outcome after an operator has abandoned the job', async () => {
    const shop = await freshShop(kind)
    const { job, begun } = endlessJob(shop)
    const handle = await job.start(shop.hf)
    await shop.hf.worker([job], { abandonTimeoutMs: 0 }).start()
    await until(() => begun.length === 1)
    await createAdmin(shop.hf).run({ action: 'work.abandon', filter: { ids: [handle.id] } }, { actor: 'ann' })
    expect(await callsOf(shop)).toEqual([{ step: 'run', outcome: 'failed' }])
  })

  it.each(['succeeds', 'fails'])(
    'is recorded, and not run again, if it %s while the worker is stopping',
    async (end) => {
      // Restore the context slowly, to check that the stopping worker does not park the job meanwhile.
      const context = {
        capture: () => 'tenant',
        restore: (_: unknown, run: () => Promise<unknown>) => sleep(5).then(run),
      }
      const { hf } = await freshShop(kind, { context })
      const [attempts, mayEnd] = [[] as number[], deferred<void>()]
      const job = hf.job('mail', async (_, { attempt }) => {
        attempts.push(attempt)
        await mayEnd.promise
        if (end === 'fails' && attempts.length === 1) throw new Error('the mailbox is full')
      })
      const handle = await job.start(hf)
      const worker = hf.worker([job])
      await worker.start()
      await until(() => attempts.length === 1)
      const stopped = worker.stop()
      await until(() => worker.health().state !== 'working')
      mayEnd.resolve()
      await stopped
      await worker.start()
      await handle.result()
      expect(attempts).toEqual(end === 'fails' ? [1, 2] : [1])
    },
  )

  it('is recorded in the journal if the job is cancelled just before its result is stored', async () => {
    const shop = await freshShop(kind)
    let attempts = 0
    const job = shop.hf.job('mail', () => ++attempts)
    const handle = await job.start(shop.hf)
    let isCancelled: boolean | undefined
    setFailpointHook(async (name) => {
      if (name === 'work.journal.before') isCancelled ??= await handle.cancel()
    })
    onTestFinished(() => setFailpointHook(undefined))
    await shop.hf.worker([job]).start()

    await expect(handle.result()).rejects.toMatchObject({ code: 'WORK_CANCELLED' })
    expect({ isCancelled, attempts }).toEqual({ isCancelled: true, attempts: 1 })
    expect(await callsOf(shop)).toEqual([{ step: 'run', outcome: 'done' }])
  })
})
