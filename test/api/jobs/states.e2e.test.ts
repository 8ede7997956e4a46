/** Handles, lists, counts and commands report the same state for a job, and derive it from stored columns. */
import { readFileSync } from 'node:fs'
import { createAdmin } from 'holdfast/admin'
import { describe, expect, it } from 'vitest'
import { storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { aborted } from '../../../src/core/time/abort.ts'
import { deferred } from '../../../src/core/time/deferred.ts'
import { WORK_STATES } from '../../../src/work/rows/states.ts'
import { holdfast } from '../../cli/run.ts'
import { freshShop, openShop } from '../messages/shop.ts'

const DAY = 86_400_000

describe.each(storeKinds)('states on %s', (kind) => {
  it('are the same in handles, filters, counts and commands', async () => {
    const { hf, url } = await freshShop(kind)
    const admin = createAdmin(hf)
    const job = hf.job(
      'mail',
      async (input: string, { signal }) => {
        if (input === 'running') await aborted(signal)
        if (input === 'retrying') throw Object.assign(new Error('429'), { retryAfterMs: DAY })
      },
      { key: (input) => (input === 'queued' ? 'running' : input), concurrencyPerKey: 1 },
    )
    const worker = hf.worker([job])
    await worker.start()
    for (const state of ['running', 'retrying', 'completed'] as const) {
      const handle = await job.start(hf, state, { id: state })
      await until(async () => (await handle.state()) === state)
    }
    await job.start(hf, 'queued', { id: 'queued' })
    await job.start(hf, 'scheduled', { id: 'scheduled', delayMs: DAY })
    await (await job.start(hf, 'cancelled', { id: 'cancelled', delayMs: DAY })).cancel()
    await until(async () => (await job.get('cancelled').state()) === 'cancelled')

    const states = ['cancelled', 'completed', 'queued', 'retrying', 'running', 'scheduled'] as const
    for (const state of states) {
      expect(await job.get(state).state()).toBe(state)
      expect(await admin.work({ filter: { state } })).toMatchObject({
        items: [{ id: state, state }],
        total: { value: 1 },
      })
      const { out } = await holdfast(['jobs', 'list', '--state', state, '--store', url])
      expect(out).toMatch(new RegExp(`^${state} +mail +${state} `, 'm'))
    }
    const groups = (await admin.workGroups())?.groups.map(({ state, count }) => `${state} ${count.value}`)
    expect(groups?.sort()).toEqual(states.map((state) => `${state} 1`))
    await worker.stop({ drainTimeoutMs: 0 })
  })

  it('report a job as queued once its delay has ended, although no worker exists', async () => {
    const { hf } = await freshShop(kind)
    const handle = await hf.job('mail', () => {}).start(hf, undefined, { delayMs: 50 })
    await until(async () => (await handle.state()) === 'queued')
    const count = async (state: 'queued' | 'scheduled') =>
      (await createAdmin(hf).work({ filter: { state } }))?.total.value
    expect([await count('queued'), await count('scheduled')]).toEqual([1, 0])
  })

  it.each(['before retry of payment', 'signal "paid"', 'matching code', 'the reply to "cook"', 'saga "a"'])(
    'do not depend on the name of a sleep, such as %s',
    async (name) => {
      const { hf } = await freshShop(kind)
      const dunning = hf.saga('dunning', (s) => s.sleep(name, 3 * DAY))
      await dunning.start(hf, undefined, { id: 'a' })
      await hf.worker([dunning]).drain()
      expect(await createAdmin(hf).workItem('a')).toMatchObject({
        state: 'waiting',
        waitsFor: 'timer',
        awaitedSignals: [],
      })
    },
  )

  it('show that a job is suspected of crashing its worker', async () => {
    const { hf } = await freshShop(kind)
    const job = hf.job('resize', (_, { signal }) => aborted(signal))
    await job.start(hf, undefined, { id: 'a' })
    await hf.transaction((tx) =>
      tx.execute(`update ${kind === 'postgres' ? 'holdfast.' : ''}holdfast_work set crashes = 3`),
    )
    const worker = hf.worker([job])
    await worker.start()
    await until(async () => (await job.get('a').state()) === 'running')
    expect(await createAdmin(hf).workItem('a')).toMatchObject({
      crashes: 3,
      why: expect.stringContaining('suspected of crashing its worker'),
    })
    await worker.stop({ drainTimeoutMs: 0 })
  })

  it("keep a job's key after an attempt by a worker whose code has no key option", async () => {
    const { hf, url } = await freshShop(kind)
    const [begun, mayEnd] = [[] as string[], deferred<void>()]
    const sync = hf.job(
      'sync',
      (_account: string, { id }) => {
        begun.push(id)
        return mayEnd.promise
      },
      { key: (account) => account, concurrencyPerKey: 1 },
    )
    await sync.start(hf, 'A', { id: 'first' })
    const old = openShop(url).hf
    const oldWorker = old.worker([
      old.job('sync', () => {
        throw Object.assign(new Error('503'), { retryAfterMs: 1_500 })
      }),
    ])
    await oldWorker.start()
    await until(async () => (await createAdmin(hf).workItem('first'))?.waitsFor === 'retry')
    await oldWorker.stop()

    const worker = hf.worker([sync])
    await worker.start()
    await until(() => begun.length > 0)
    await sync.start(hf, 'A', { id: 'second' })
    await sync.start(hf, 'B', { id: 'other' })
    await until(() => begun.includes('other'))
    expect(begun).toEqual(['first', 'other'])
    mayEnd.resolve()
  })
})

it.each(['_calls.py', 'holdfast.thrift'])('the Python client lists the same states in %s', (file) => {
  const text = readFileSync(
    new URL(`../../../clients/python/src/holdfast_client/${file}`, import.meta.url),
    'utf8',
  )
  const list = text.slice(text.indexOf(`"${WORK_STATES[0]}"`)).split(/\]|\*\//)[0] ?? ''
  expect([...new Set(list.match(/(?<=")[a-z]+(?=")/g))].sort()).toEqual([...WORK_STATES].sort())
})
