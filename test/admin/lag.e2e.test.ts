/**
 * Tests how each reason for waiting appears in `status`, the studio's overview, the lag gauge and the
 * recommended alerts.
 */

import { readFileSync } from 'node:fs'
import { defineSagaReplies, type SagaContext, sagaHandler } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { createMetrics } from 'holdfast/prometheus'
import { memoryBroker } from 'holdfast/testing'
import { describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { root } from '#support/checkout'
import { type StoreKind, storeKinds } from '#support/stores'
import { DISTANT_CRON } from '#support/time/distant-cron'
import { until } from '#support/wait'
import { freshShop, openShop } from '../api/messages/shop.ts'
import { holdfast } from '../cli/run.ts'
import { ANN } from './scene.ts'

const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS
const retry = { maxAttempts: 5, initialDelayMs: DAY_MS, maxDelayMs: DAY_MS }
const once = { retry: { maxAttempts: 1 } }
const fail = () => Promise.reject(new Error('the key is revoked'))
const nothing = () => {}

const guide = (name: string) => readFileSync(`${root}/docs/production/${name}.md`, 'utf8')
const [, COMMAND = ''] = /^npx holdfast (status --max-lag.*)$/m.exec(guide('run-in-production')) ?? []
const [, GAUGE, LIMIT] = /`max by \(.*?\) \((\w*lag\w*)\) > (\d+)`/.exec(guide('metrics-and-traces')) ?? []

async function openScene(kind: StoreKind) {
  const shop = await freshShop(kind)
  const { hf, orders } = shop
  const prefix = kind === 'postgres' ? 'holdfast.holdfast_' : 'holdfast_'
  const execute = (text: string) => hf.transaction((tx) => tx.execute(text.replaceAll('@', prefix)))
  const publish = (delayMs = 0) =>
    hf.transaction((tx) => orders.publish(tx, 'placed', { id: 'a', n: 1 }, { delayMs }))
  async function start(code: (s: SagaContext<unknown>) => Promise<unknown>, delayMs = 0) {
    const trip = hf.saga('trip', code as () => Promise<unknown>)
    await trip.start(hf, undefined, { id: 't', delayMs })
    return trip
  }
  return {
    ...shop,
    admin: createAdmin(hf),
    execute,
    publish,
    start,
    run: async (code: Parameters<typeof start>[0]) => hf.worker([await start(code)]).drain(),
    consume: (placed: () => unknown = nothing, options: object = { retry }) =>
      hf.worker([orders.consumer('mail', { placed }, options)]).drain(),
    /** Keeps the first of `count` sagas in a step, under a concurrency limit of 1. */
    async hold(count: number) {
      let isRunning = false
      const trip = hf.saga(
        'trip',
        (s) =>
          s.step(
            'long',
            ({ signal }) =>
              new Promise((resolve) => {
                isRunning = true
                signal.addEventListener('abort', resolve)
              }),
          ),
        { concurrency: 1 },
      )
      for (let i = 0; i < count; i++) await trip.start(hf, undefined)
      const worker = hf.worker([trip])
      await worker.start()
      onTestFinished(() => worker.stop({ drainTimeoutMs: 0 }))
      await until(() => isRunning)
    },
    /**
     * Simulates an hour by moving the stored timestamps back. `advance` is unsuitable, because it would also
     * run the waiting work, and does not affect the command line's own connection.
     */
    async passAnHour() {
      const times = {
        outbox: 'published_at ready_at',
        outbox_later: 'published_at due_at',
        outbox_parked: 'published_at',
        queue_message: 'appended_at',
        queue_pending: 'appended_at',
        inbox_parked: 'parked_at due_at',
        dead_letter: 'failed_at requested_at',
        work: 'started_at due_at mismatched_at',
        work_call: 'began_at due_at',
        work_request: 'requested_at',
        work_signal: 'sent_at',
        work_schedule: 'last_tick requested_at',
        two_phase: 'decided_at',
      }
      for (const [table, columns] of Object.entries(times))
        await execute(
          `update @${table} set ${columns.split(' ').map((name) => `${name}_ms = ${name}_ms - ${HOUR_MS}`)}`,
        )
      await execute(
        kind === 'postgres'
          ? `update @work_call set failure = jsonb_set(failure::jsonb, '{sinceMs}', to_jsonb((failure::jsonb ->> 'sinceMs')::bigint - ${HOUR_MS}))`
          : `update @work_call set failure = json_set(failure, '$.sinceMs', (failure ->> 'sinceMs') - ${HOUR_MS})`,
      )
    },
  }
}
type Scene = Awaited<ReturnType<typeof openScene>>

async function failToRefund({ run }: Scene) {
  await run((s) =>
    s.step('charge', () => Promise.reject(new Error('socket hang up')), {
      ...once,
      compensate: fail,
      compensateRetry: retry,
    }),
  )
}

/** The name of the lagging work and a part of its cause, or null if the wait does not count as lag. */
const WAITS: Record<
  string,
  [lag: [name: string, why: string] | null, arrange: (scene: Scene) => Promise<unknown>]
> = {
  'an event waits for a relay': [['default', 'to send them'], ({ publish }) => publish()],
  'an event waits for its delay': [null, ({ publish }) => publish(DAY_MS)],
  'the delay of an event has passed': [['default', 'to send them'], ({ publish }) => publish(1_000)],
  'the broker rejects an event': [
    ['default', 'the key is revoked'],
    async ({ url, admin, publish }) => {
      const broker = () =>
        Object.assign(memoryBroker(), {
          publish: async (batch: readonly unknown[]) =>
            batch.map(() => ({ kind: 'rejected', error: new Error('the key is revoked') })),
        })
      await publish()
      const worker = openShop(url, { broker }).hf.worker([])
      await worker.start()
      await until(async () => (await admin.delivery()).outboxes?.[0]?.failing === 1)
      await worker.stop()
    },
  ],
  'a topic has no consumer': [
    ['orders', 'No consumer'],
    ({ hf, publish }) => publish().then(() => hf.worker([]).drain()),
  ],
  'a consumer does not run': [
    ['mail', 'waiting for the consumer'],
    async ({ hf, consume, publish }) => {
      await consume()
      await publish()
      await hf.worker([]).drain()
    },
  ],
  'a handler fails': [
    ['mail', 'the key is revoked'],
    ({ consume, publish }) => publish().then(() => consume(fail)),
  ],
  'a retried dead letter waits for its consumer': [
    ['mail', 'dead letter'],
    async ({ admin, consume, publish }) => {
      await publish()
      await consume(fail, once)
      await admin.run({ action: 'dead-letters.retry', filter: { all: true } }, ANN)
    },
  ],
  'a consumer is paused': [
    ['mail', 'paused'],
    async ({ admin, consume, publish }) => {
      await consume()
      await admin.run({ action: 'workers.pause', filter: { name: 'mail' } }, ANN)
      await publish()
      await consume()
    },
  ],
  'a consumer receives an event type that its code does not declare': [
    ['mail', 'deploy a worker that declares it'],
    async ({ hf, publish }) => {
      const older = hf.topic('orders', { events: { older: z.string() }, key: String })
      await publish()
      await hf.worker([older.consumer('mail', { older: nothing }, { retry })]).drain()
    },
  ],
  'a start from SQL waits for a worker': [
    ['trip', 'Work started from SQL'],
    ({ execute }) => execute("insert into @work_request (request_id, name) values ('r', 'trip')"),
  ],
  'a saga waits for a worker': [['trip', 'waiting for a worker'], ({ start }) => start(async () => {})],
  'a saga waits for its delay': [null, ({ start }) => start(async () => {}, DAY_MS)],
  'a saga sleeps': [null, ({ run }) => run((s) => s.sleep('nap', DAY_MS))],
  'a sleep has ended': [['trip', 'waiting for a worker'], ({ run }) => run((s) => s.sleep('nap', 120_000))],
  'a saga waits for a signal': [null, ({ run }) => run((s) => s.receive('go'))],
  'a signal has arrived': [
    ['trip', 'waiting for a worker'],
    async ({ admin, run }) => {
      await run((s) => s.receive('go'))
      await admin.run({ action: 'sagas.signal', filter: { ids: ['t'] }, name: 'go' }, ANN)
    },
  ],
  'a sleeping saga is cancelled': [
    ['trip', 'waiting for a worker'],
    async ({ admin, run }) => {
      await run((s) => s.sleep('nap', DAY_MS))
      await admin.run({ action: 'work.cancel', filter: { ids: ['t'] } }, ANN)
    },
  ],
  'a saga waits for a reply': [
    null,
    async ({ hf, orders, start }) => {
      const on = defineSagaReplies(hf, 'replies')
      const trip = await start((s) =>
        s.message('ask', orders, 'placed', { id: 'a', n: 1 }, { reply: { on, timeoutMs: DAY_MS } }),
      )
      await hf.worker([trip, on, orders.consumer('mail', { placed: sagaHandler(hf, nothing) })]).drain()
    },
  ],
  'a child waits for a worker': [
    ['leg', 'waiting for a worker'],
    ({ hf, run }) =>
      run((s) =>
        s.child(
          'c',
          hf.saga('leg', async () => {}),
          undefined,
        ),
      ),
  ],
  'a step runs': [null, ({ hold }) => hold(1)],
  'a saga waits because of its concurrency limit': [['trip', 'concurrency'], ({ hold }) => hold(2)],
  'the worker of a saga has died': [
    ['trip', 'waiting for a worker'],
    async ({ start, execute }) => {
      await start(async () => {})
      await execute("update @work set begun = 1, holder = 'gone', held_epoch = 1")
    },
  ],
  'a kind of saga is paused': [
    ['trip', 'paused'],
    async ({ admin, run }) => {
      await run((s) => s.sleep('nap', 120_000))
      await admin.run({ action: 'workers.pause', filter: { name: 'trip' } }, ANN)
    },
  ],
  'a saga waits for code that matches its journal': [
    ['trip', 'matching code'],
    async ({ hf, admin, run }) => {
      await run((s) => s.step('first', nothing).then(() => s.receive('go')))
      await admin.run({ action: 'sagas.signal', filter: { ids: ['t'] }, name: 'go' }, ANN)
      await hf.worker([hf.saga('trip', (s) => s.step('other', nothing))]).drain()
    },
  ],
  'a step fails': [
    ['trip', 'Step "book" failed: the key is revoked'],
    ({ run }) => run((s) => s.step('book', fail, { retry })),
  ],
  'a step fails while another branch waits for a signal': [
    ['trip', 'Step "book" failed: the key is revoked'],
    ({ run }) => run((s) => Promise.all([s.receive('go'), s.step('book', fail, { retry })])),
  ],
  'a step waits for a service that is down': [
    ['trip', 'ECONNREFUSED'],
    ({ run }) => run((s) => s.http('book', { url: 'http://127.0.0.1:2/', compensate: false, retry })),
  ],
  'a compensation fails': [
    ['trip', 'compensation of step "charge" failed: the key is revoked'],
    failToRefund,
  ],
  'a confirmation fails': [
    ['trip', 'confirmation of step "seat" failed: the key is revoked'],
    ({ run }) =>
      run((s) => s.tcc('seat', { try: nothing, confirm: fail, cancel: nothing, compensateRetry: retry })),
  ],
  'a schedule is overdue': [
    ['report', 'has not started'],
    ({ hf }) => hf.worker([hf.cron('report', '* * * * *', nothing)]).drain(),
  ],
  'a requested run of a schedule waits': [
    ['report', 'has not started'],
    async ({ hf, admin }) => {
      await hf.worker([hf.cron('report', DISTANT_CRON, nothing)]).drain()
      await admin.run({ action: 'schedules.run', filter: { name: 'report' } }, ANN)
    },
  ],
  'a two-phase commit is decided but unfinished': [
    ['default', 'every participant'],
    async ({ execute }) => {
      await execute("insert into @two_phase_log (name, id) values ('default', 'l')")
      await execute(`insert into @two_phase (id, log, decision, participants, decided_by, begun_at_ms, decided_at_ms)
          values ('d', 'l', 'commit', '["bank"]', 'coordinator', 0, ${Date.now()})`)
    },
  ],
}

describe.each(process.env.HOLDFAST_TEST_SHORT ? (['postgres'] as const) : storeKinds)('lag on %s', (kind) => {
  it.each(Object.entries(WAITS))(
    'is the same in the overview, the status command and the metrics if %s',
    async (_, [lag, arrange]) => {
      const scene = await openScene(kind)
      await arrange(scene)
      await scene.passAnHour()
      const [name, why = ''] = lag ?? []
      const anHour = (ms: number) => Math.abs(ms - HOUR_MS) < 600_000
      const expected =
        lag === null ? [] : [{ name, why: expect.stringContaining(why), lagMs: expect.toSatisfy(anHour) }]
      expect((await scene.admin.overview()).lags).toMatchObject(expected)

      const alert = [...COMMAND.split(' '), '--store', scene.url]
      const { lags, problems } = (await holdfast([...alert, '--json'])).json()
      expect(lags).toMatchObject(expected)
      expect(problems.filter((text: string) => text.includes('lags by'))).toHaveLength(expected.length)
      if (lag !== null) {
        const { code, out } = await holdfast(alert)
        // The output begins with the path of an SQLite file, whose random part can contain "OK".
        expect([code, /\bOK\b/.test(out), out.replaceAll(/\s+/g, ' ')]).toEqual([
          1,
          false,
          expect.stringContaining(why),
        ])
      }

      using metrics = createMetrics(scene.hf, { timeoutMs: 120_000 })
      const text = await metrics()
      expect(text).toContain('holdfast_store_up 1')
      const series = [...text.matchAll(new RegExp(`^${GAUGE}\\{.*name="(.*?)".*\\} (.*)$`, 'gm'))]
      const firing = series.filter(([, , seconds]) => Number(seconds) > Number(LIMIT))
      expect(firing.map(([, label, seconds]) => [label, anHour(Number(seconds) * 1_000)])).toEqual(
        lag ? [[name, true]] : [],
      )
    },
  )

  it('of one consumer is not hidden by the backlog of another', async () => {
    const { hf, orders, publish } = await openScene(kind)
    await hf.worker(['a', 'b', 'c'].map((name) => orders.consumer(name, { placed: nothing }))).drain()
    for (let i = 0; i < 4; i++) await publish()
    await hf.worker([]).drain()
    using metrics = createMetrics(hf, { timeoutMs: 120_000, maxRows: 2 })
    const text = await metrics()
    expect(text.match(/^holdfast_queue_backlog.* 2$/gm)).toHaveLength(3)
    expect(text.match(/^holdfast_lag_seconds/gm)).toHaveLength(3)
  })

  it("is measured from the first failure of a compensation, and the compensation's error is shown until it succeeds", async () => {
    const { hf, url, admin, start } = await openScene(kind)
    const attempts: number[] = []
    let isBroken = true
    const compensate = () => (attempts.push(Date.now()) && isBroken ? fail() : undefined)
    const compensateRetry = { maxAttempts: 100_000, initialDelayMs: 100, maxDelayMs: 100 }
    const trip = await start((s) =>
      s.step('charge', () => Promise.reject(new Error('socket hang up')), {
        ...once,
        compensate,
        compensateRetry,
      }),
    )
    await hf.worker([trip]).start()
    await until(() => attempts.length > 5)
    const failure = 'the compensation of step "charge" failed: the key is revoked'
    expect(await admin.workItem('t')).toMatchObject({
      error: { headline: failure },
      timeline: expect.arrayContaining([expect.objectContaining({ error: failure })]),
    })
    const sinceSecondMs = Date.now() - (attempts[1] as number)
    expect((await admin.overview()).lags[0]?.lagMs).toBeGreaterThan(sinceSecondMs)
    expect((await holdfast(['sagas', 'show', 't', '--store', url])).out).toContain('revoked')
    isBroken = false
    await expect(trip.get('t').result()).rejects.toThrow('socket hang up')
    expect((await admin.overview()).lags).toEqual([])
  })
})

it('an admin action fails if no work or topic has the given name, but succeeds for a known name with nothing to do', async () => {
  const { url, admin, run, consume } = await openScene('sqlite')
  await run(async () => {})
  await consume()
  const command = (line: string) => holdfast([...line.split(' '), '--store', url])
  for (const line of [
    'retry --name',
    'sagas retry --name',
    'dead-letters retry --topic',
    'workers pause',
    'consumers remove',
    'schedules run',
  ])
    expect(await command(`${line} typo`), line).toMatchObject({
      code: 1,
      err: expect.stringContaining('"typo"'),
    })
  await expect(admin.run({ action: 'workers.pause', filter: { name: 'typo' } }, ANN)).rejects.toMatchObject({
    code: 'NAME_UNKNOWN',
  })
  for (const name of ['trip', 'orders']) expect((await command(`retry --name ${name}`)).code).toBe(0)
})
