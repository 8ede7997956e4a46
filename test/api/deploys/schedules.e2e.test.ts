import { failpoints } from 'holdfast/internal/testing'
import { describe, expect, it, onTestFinished } from 'vitest'
import { storeKinds } from '#support/stores'
import { DISTANT_CRON } from '#support/time/distant-cron'
import { until } from '#support/wait'
import { createAdmin } from '../../../src/api/entries/admin.ts'
import { advance } from '../../../src/api/entries/testing.ts'
import { setFailpointHook } from '../../../src/core/diagnostics/failpoint.ts'
import { aborted } from '../../../src/core/time/abort.ts'
import { createMetrics } from '../../../src/integrations/prometheus/index.ts'
import { holdfast } from '../../cli/run.ts'
import { freshShop, openShop, record } from '../messages/shop.ts'

const by = { actor: 'ada' }
const [HOUR, DAY] = [3_600_000, 86_400_000]
const dailyIn = (hours: number) => `0 ${new Date(Date.now() + hours * HOUR).getUTCHours()} * * *`

describe.each(storeKinds)('schedules on %s', (kind) => {
  it('a new cron expression stays in force if an old process restarts, and the old expression applies again after a rollback', async () => {
    const { url } = await freshShop(kind)
    const ticks: number[] = []
    async function start(cron: string) {
      const { hf } = openShop(url)
      const worker = hf.worker([hf.cron('mail', cron, (_, tick) => void ticks.push(tick.getTime()))])
      await worker.start()
      return worker
    }
    const parities = (fromMs: number) => ticks.filter((ms) => ms > fromMs).map((ms) => (ms / 1_000) % 2)
    await start('0-58/2 * * * * *')
    const next = await start('1-59/2 * * * * *')
    const deployedAtMs = Date.now()
    await start('0-58/2 * * * * *')
    await until(() => parities(deployedAtMs).length >= 2)
    expect(parities(deployedAtMs)).not.toContain(0)
    await next.stop()
    await until(() => parities(deployedAtMs).includes(0))
  })

  it('only the old expression applies while the new process is still starting', async () => {
    const { url, hf: old } = await freshShop(kind)
    const { hf: next } = openShop(url)
    const ticks: number[] = []
    const mail = (_: unknown, tick: Date) => void ticks.push(tick.getTime())
    const parities = (fromMs: number) => ticks.filter((ms) => ms > fromMs).map((ms) => (ms / 1_000) % 2)
    await old.worker([old.cron('mail', '0-58/2 * * * * *', mail)]).start()
    const slowStart = failpoints.arm('work.takeover', 'pause', { times: 1 })
    onTestFinished(() => slowStart.disarm())
    const starting = next.worker([next.cron('mail', '1-59/2 * * * * *', mail)]).start()
    await slowStart.reached
    const pausedAtMs = Date.now()
    await until(() => parities(pausedAtMs).length >= 2)
    expect(parities(pausedAtMs)).not.toContain(1)

    slowStart.resume()
    await starting
    const startedAtMs = Date.now()
    await until(() => parities(startedAtMs).length > 0)
    expect(parities(startedAtMs)).not.toContain(0)
  })

  it.each([false, true])(
    'retiring a schedule deletes its unfinished run unless that run has had an effect (has an effect: %s)',
    async (hasEffect) => {
      const { hf } = await freshShop(kind)
      const retry = { initialDelayMs: DAY, maxDelayMs: DAY }
      const slow = hf.saga('slow', (s, _: Date) => s.step('send', () => {}).then(() => s.sleep('wait', DAY)))
      const daily = hasEffect
        ? hf.cron('daily', dailyIn(12), slow)
        : hf.cron('daily', dailyIn(12), () => Promise.reject(new Error('down')), { retry })
      await advance(hf.worker([daily]), DAY)
      const admin = createAdmin(hf)
      const { warnings } = await admin.run({ action: 'schedules.retire', filter: { name: 'daily' } }, by)
      expect((await admin.work())?.items).toHaveLength(Number(hasEffect))
      expect(warnings).toEqual([expect.stringContaining(hasEffect ? 'stays' : 'is deleted')])
    },
  )

  it.each([
    ['function', 'completed'],
    ['saga', 'queued'],
  ])(
    'if a worker stops just after the first commit of a scheduled %s, retiring the schedule leaves that run %s',
    async (work, state) => {
      const { hf, effects } = await freshShop(kind)
      // Until its second call, this saga writes the same journal as the scheduled function below.
      const saga = hf.saga('daily', async (s, _: Date) => {
        await s.transaction('run', async (tx) => void (await record(tx, 'first')))
        await s.transaction('more', async (tx) => void (await record(tx, 'second')))
      })
      const daily = hf.cron('daily', dailyIn(12), work === 'saga' ? saga : (tx) => record(tx, 'first'))
      const [worker, admin, filter] = [hf.worker([daily]), createAdmin(hf), { name: 'daily' }]
      setFailpointHook((name) => (name === 'work.step.recorded' ? new Promise(() => {}) : undefined))
      onTestFinished(() => setFailpointHook(undefined))
      await worker.start()
      await admin.run({ action: 'schedules.run', filter }, by)
      await until(async () => (await effects()).length > 0)
      await worker.stop({ drainTimeoutMs: 0 })
      await admin.run({ action: 'schedules.retire', filter }, by)
      expect((await admin.work())?.items).toMatchObject([{ state }])
      expect(await effects()).toEqual(['first'])
    },
  )

  it('retiring a schedule keeps a retrying saga run, even if its journal looks like that of a plain cron function', async () => {
    const { hf } = await freshShop(kind)
    const retry = { initialDelayMs: DAY, maxDelayMs: DAY }
    const saga = hf.saga('daily', (s, _: Date) =>
      s.transaction('run', () => Promise.reject(new Error('down')), { retry }),
    )
    await advance(hf.worker([hf.cron('daily', dailyIn(12), saga)]), DAY)
    const admin = createAdmin(hf)
    await admin.run({ action: 'schedules.retire', filter: { name: 'daily' } }, by)
    expect((await admin.work())?.items).toMatchObject([{ state: 'retrying' }])
  })

  it('counts an overdue tick as lag, until an operator retires the schedule', async () => {
    const { hf, url } = await freshShop(kind)
    const run = (...words: string[]) => holdfast([...words, '--store', url])
    const worker = hf.worker([hf.cron('invoices', '* * * * * *', () => {})])
    await worker.start()
    expect(await run('schedules', 'retire', 'invoices')).toMatchObject({
      code: 1,
      out: expect.stringContaining('still runs'),
    })
    await worker.stop()
    await until(
      async () => (await run('status', '--max-lag', '1s')).out.includes('PROBLEM: schedule "invoices" lags'),
      { intervalMs: 500 },
    )
    using metrics = createMetrics(hf, { timeoutMs: 120_000 })
    // If the worker has left a run in the queue, `status` has reported that run, which is a second older than the tick.
    await expect.poll(() => metrics()).toMatch(/holdfast_schedule_lag_seconds\{schedule="invoices"\} [1-9]/)
    expect((await run('schedules', 'retire', 'invoices')).code).toBe(0)
    expect((await run('schedules', '--json')).json().items).toEqual([])
  })

  it('runs ticks and a requested run while other jobs hold every slot', async () => {
    const { hf, url, effects } = await freshShop(kind)
    const bulk = hf.saga('bulk', (s) => s.step('work', ({ signal }) => aborted(signal)))
    const schedules = [DISTANT_CRON, '* * * * * *'].map((cron, i) =>
      hf.cron(`c${i}`, cron, (tx) => record(tx, `c${i}`)),
    )
    for (let i = 0; i < 5; i++) await bulk.start(hf, undefined, { priority: 1_000 })
    const worker = hf.worker([bulk, ...schedules], { concurrency: 2 })
    await worker.start()
    expect((await holdfast(['schedules', 'run', 'c0', '--store', url])).code).toBe(0)
    await until(async () => (await effects()).length > 2 && (await effects()).includes('c0'))
    expect((await effects()).filter((name) => name === 'c0')).toHaveLength(1)
    await worker.stop({ drainTimeoutMs: 0 })
  })
})
