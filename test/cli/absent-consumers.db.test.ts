import { databaseBroker, type HoldfastOptions, silentLog } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { createMetrics } from 'holdfast/prometheus'
import { describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { freshHoldfast } from '#support/fresh-holdfast'
import { inThisRun, storeKinds } from '#support/stores'
import { LONG_WAIT_MS } from '#support/time/limits'
import { until } from '#support/wait'
import { holdfast } from './run.ts'

const MINUTE = 60_000

describe.each(inThisRun(storeKinds))('a consumer on %s', (kind) => {
  const table = (name: string) => `${kind === 'postgres' ? 'holdfast.' : ''}holdfast_${name}`

  async function open(options?: HoldfastOptions) {
    const fresh = await freshHoldfast(kind, { log: silentLog, ...options })
    onTestFinished(async () => fresh[Symbol.asyncDispose]())
    return fresh
  }

  async function sharedQueue() {
    const { hf } = await open()
    return () => databaseBroker(hf, { partitions: 1 })
  }

  async function openKitchen(options: HoldfastOptions) {
    const { hf, url, query } = await open(options)
    const [broker] = Object.keys(options.brokers ?? {})
    const orders = hf.topic('orders', { events: { placed: z.string() }, key: (id) => id, broker })
    const consumer = orders.consumer('kitchen', { placed() {} })
    const cli = (line: string) => holdfast([...line.split(' '), '--store', url])
    return {
      hf,
      query,
      cli,
      orders,
      consumer,
      worker: hf.worker([consumer]),
      alert: () => cli('status --max-lag 5m --max-dead 0 --max-stuck 0'),
      /** Moves the recorded stops, drains and rejections into the past. */
      async pass(ms: number) {
        await query(`update ${table('lease')} set vacated_at_ms = vacated_at_ms - ${ms}`)
        await query(`update ${table('lease')} set until_ms = until_ms - ${ms} where scope = 'drained'`)
        await query(`update ${table('consumer')} set rejected_at_ms = rejected_at_ms - ${ms}`)
      },
    }
  }

  const QUIET = { code: 0, out: expect.stringMatching(/^OK/m) }

  it.each(['default', 'named'])(
    'triggers the alert while no process runs it, with the %s broker',
    async (which) => {
      const broker = await sharedQueue()
      const { hf, worker, alert, cli, pass } = await openKitchen(
        which === 'named' ? { brokers: { shared: broker } } : { broker },
      )
      const metrics = createMetrics(hf, { refreshIntervalMs: 0, timeoutMs: LONG_WAIT_MS })
      onTestFinished(() => metrics.close())
      const gauge = async () => /^holdfast_lag_seconds\{.*"kitchen".*\} (.*)/m.exec(await metrics())?.[1]
      await worker.start()
      await worker.stop()
      expect(await alert()).toMatchObject(QUIET)

      await pass(18 * MINUTE)
      const { code, out } = await alert()
      expect([code, /^OK/m.test(out)]).toEqual([1, false])
      const warning = 'no process has run the consumer "kitchen" of "orders" for 18 min'
      expect(out).toContain(warning)
      expect(out).not.toContain('LAG:')
      expect((await cli('doctor')).out).toContain(warning)
      expect(await createAdmin(hf).overview()).toMatchObject({
        lags: [{ name: 'kitchen' }],
        warnings: [{ kind: 'consumer' }],
      })
      expect(Number(await gauge())).toBeGreaterThanOrEqual(18 * 60)

      await worker.start()
      expect(await alert()).toMatchObject(QUIET)
      expect((await alert()).out).toMatch(/consumer kitchen\/orders +unknown/)
      expect(await gauge()).toBeUndefined()
    },
  )

  it('triggers no alert during a rolling deploy, or after its removal', async () => {
    const { hf, worker, consumer, alert, cli, pass } = await openKitchen({ broker: await sharedQueue() })
    const next = hf.worker([consumer])
    await worker.start()
    await next.start()
    await worker.stop()
    await pass(18 * MINUTE)
    expect(await alert()).toMatchObject(QUIET)
    await next.stop()
    await pass(18 * MINUTE)
    await cli('consumers rename kitchen cooks')
    expect((await alert()).out.match(/consumers remove \w+/g)).toEqual(['consumers remove cooks'])
    await cli('consumers remove cooks --accept-risk')
    expect(await alert()).toMatchObject(QUIET)
  })

  it('measures its lag from its last heartbeat after a crash, even if another process has deleted that heartbeat', async () => {
    const { hf, worker, query } = await openKitchen({ broker: await sharedQueue() })
    await worker.start()
    await worker.stop()
    // These are the rows of a process that ran for a day, and was killed two minutes ago.
    await query(`insert into ${table('heartbeat')} values ('killed', 1, ${Date.now() - 2 * MINUTE}, 10000)`)
    await query(`
      update ${table('lease')}
      set heartbeat = 'killed', vacated_at_ms = null, until_ms = ${Date.now() - 1_440 * MINUTE}`)
    const minutes = async () =>
      (await createAdmin(hf).overview()).lags.map(({ lagMs }) => Math.round(lagMs / MINUTE))
    expect(await minutes()).toEqual([2])
    await hf.worker([]).start()
    expect(await query(`select 1 from ${table('heartbeat')} where id = 'killed'`)).toEqual([])
    expect(await minutes()).toEqual([2])
  })

  it('that runs only through drain() triggers the alert once the next drain is overdue', async () => {
    const { worker, alert, pass } = await openKitchen({ broker: await sharedQueue() })
    await worker.drain({ idleMs: 10 })
    await pass(8 * MINUTE)
    expect(await alert()).toMatchObject(QUIET)
    await pass(3 * MINUTE)
    expect((await alert()).code).toBe(1)
  })

  it('triggers no alert if there is no broker and no backlog', async () => {
    const { worker, orders, hf, alert, pass } = await openKitchen({})
    await orders.publish(hf, 'placed', 'o-1')
    await worker.drain()
    await pass(18 * MINUTE)
    expect(await alert()).toMatchObject(QUIET)
  })

  it('raises the alert while the broker rejects it', async () => {
    const broker = await sharedQueue()
    const before = await openKitchen({ broker })
    await before.worker.start()
    await before.worker.stop()
    const { worker, query, alert, cli, pass } = await openKitchen({ broker })
    // Give this store its own id. Test databases are copies of one template, so they all have the same id.
    await query(`update ${table('schema')} set store_id = '${crypto.randomUUID()}'`)
    const started = worker.start()
    await until(async () => (await alert()).out.includes('take-over'))
    expect((await alert()).out).not.toMatch(/^OK/m)
    await pass(6 * MINUTE)
    expect(await alert()).toMatchObject({ code: 1, out: expect.stringContaining('lags by 6 min') })
    await cli('consumers take-over kitchen')
    await started
    expect(await alert()).toMatchObject(QUIET)
  })
})
