/** Follows a trace through jobs, sagas and participants. test/system/python/traces.e2e.test.ts adds Python. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { fileURLToPath } from 'node:url'
import * as api from '@opentelemetry/api'
import { HoldfastError, sql } from 'holdfast'
import { sagaStep, toNodeHandler } from 'holdfast/http'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { freshHoldfast } from '#support/fresh-holdfast'
import { until } from '#support/wait'
import { listen } from '../../participant/listen.ts'
import { inSpan, pathsOf, startTracing } from './tracing.ts'

/** Appends the active trace to the headers, as OpenTelemetry's instrumentation of `fetch` does. */
const instrumentedFetch: typeof fetch = (url, init) => {
  const headers = new Headers(init?.headers)
  api.propagation.inject(api.context.active(), headers, { set: (to, name, value) => to.append(name, value) })
  return fetch(url, { ...init, headers })
}

describe.each(['postgres', 'sqlite'] as const)('on %s', (kind) => {
  it('follows a request through a job, a saga, a participant, events and compensations', async () => {
    await using orders = await freshHoldfast(kind)
    await using payments = await freshHoldfast('sqlite')
    using tracing = startTracing()
    const { hf } = orders
    const route = sagaStep(payments.hf, { do: () => inSpan('debit', async () => {}), compensate() {} })
    await using service = await listen(createServer(toNodeHandler(route)))
    const tickets = hf.topic('tickets', { events: { open: z.string(), close: z.string() }, key: (id) => id })
    const mail = hf.job('mail', () => {})
    const checkout = hf.saga('checkout', async (s) => {
      await s.http('charge', { url: service.url, compensate: true, fetch: instrumentedFetch })
      await s.message('cook', tickets, 'open', 'o-1', { compensate: { type: 'close', data: 'o-1' } })
      for (const _ of [1, 2]) await s.transaction('pack', () => {})
      await s.child('mail', mail, undefined)
      await s.step('ship', () => Promise.reject(new HoldfastError('STEP_REFUSED', { reason: 'no_courier' })))
    })
    const accept = hf.job('accept', async () => void (await checkout.start(hf, undefined, { id: 'o-1' })))
    await inSpan('request', () => hf.transaction((tx) => accept.start(tx, undefined)))
    const kitchen = tickets.consumer('kitchen', { open() {}, close() {} })
    await hf.worker([accept, checkout, mail, kitchen]).drain()

    const inJob = [
      'create tickets',
      'job mail do',
      'process tickets',
      'saga checkout charge compensate',
      'saga checkout charge compensate > step charge compensate',
      'saga checkout charge do',
      'saga checkout charge do > step charge do',
      'saga checkout charge do > step charge do > debit',
      'saga checkout cook compensate',
      'saga checkout cook compensate > create tickets',
      'saga checkout cook compensate > process tickets',
      'saga checkout pack do',
      'saga checkout pack do',
      'saga checkout ship do',
    ]
    const job = 'request > job accept do'
    expect(pathsOf(tracing.spans())).toEqual(['request', job, ...inJob.map((path) => `${job} > ${path}`)])
    expect(new Set(tracing.spans().map(({ traceId }) => traceId)).size).toBe(1)
  })

  it("a job that is started twice joins the first caller's trace, but a debounced job joins the last caller's", async () => {
    await using db = await freshHoldfast(kind)
    using tracing = startTracing()
    const bill = db.hf.job('bill', () => {})
    const index = db.hf.job('index', () => {}, { debounce: { periodMs: 1 } })
    for (const name of ['first', 'last'])
      await inSpan(name, async () => {
        await bill.start(db.hf, undefined, { id: 'o-1' })
        await index.start(db.hf, undefined)
      })
    await db.hf.worker([bill, index]).start()
    await expect
      .poll(() => pathsOf(tracing.spans()))
      .toEqual(['first', 'first > job bill do', 'last', 'last > job index do'])
  })
})

it('continues the trace after a crash, without a span for a replayed step', async () => {
  await using db = await freshHoldfast('postgres')
  using tracing = startTracing()
  const checkout = db.hf.saga('checkout', async (s) => {
    for (const name of ['charge', 'ship']) await s.step(name, () => {})
  })
  const handle = await inSpan('request', () => checkout.start(db.hf, undefined))
  const script = fileURLToPath(new URL('crashing-worker.ts', import.meta.url))
  const child = spawn(process.execPath, [script, db.url], { stdio: 'inherit' })
  expect(await once(child, 'exit')).toEqual([null, 'SIGKILL'])
  await db.hf.worker([checkout]).start()
  await handle.result()
  expect(pathsOf(tracing.spans())).toEqual(['request', 'request > saga checkout ship do'])
})

it('keeps the traces of concurrent requests separate, including in onFailure', async () => {
  await using db = await freshHoldfast('postgres')
  using _tracing = startTracing()
  const traceId = () => api.trace.getActiveSpan()?.spanContext().traceId
  const matches: boolean[] = []
  const fail = db.hf.job(
    'fail',
    (expected: string) => {
      matches.push(traceId() === expected)
      throw new Error('the mailbox is full')
    },
    { retry: { maxAttempts: 1 }, onFailure: (_, { input }) => void matches.push(traceId() === input) },
  )
  await db.hf.worker([fail]).start()
  await Promise.allSettled(
    Array.from({ length: 10 }, () => inSpan('request', () => fail.run(`${traceId()}`))),
  )
  expect(matches).toEqual(Array(20).fill(true))
})

it('gives each scheduled run one trace of its own', async () => {
  await using db = await freshHoldfast('sqlite')
  using tracing = startTracing()
  const report = db.hf.saga('report', async (s) => {
    for (const name of ['read', 'write']) await s.step(name, () => {})
  })
  const tick = db.hf.cron('tick', '* * * * * *', () => {})
  await inSpan('request', async () => {
    await report.schedule(db.hf, undefined, { id: 'often', cron: '* * * * * *' })
    await db.hf.worker([report, tick]).start()
  })
  for (const [root, ...steps] of [
    ['start saga report', 'saga report read do', 'saga report write do'],
    ['start schedule tick', 'schedule tick do'],
  ]) {
    const ends = () => tracing.spans().filter(({ name }) => name === steps.at(-1))
    await until(() => ends().length >= 2)
    for (const end of ends()) {
      const spans = tracing.spans().filter(({ traceId }) => traceId === end.traceId)
      expect(pathsOf(spans)).toEqual([root, ...steps.map((step) => `${root} > ${step}`)])
    }
  }
})

it("restores both the trace and the application's context in a job, without mixing them", async () => {
  const restored = new Set<unknown>()
  await using db = await freshHoldfast('sqlite', {
    context: { capture: () => 'acme', restore: (value, run) => restored.add(value) && run() },
  })
  using tracing = startTracing()
  const bill = db.hf.job('bill', () => {})
  await inSpan('request', () => bill.start(db.hf, undefined))
  await db.hf.worker([bill]).drain()
  expect([...restored]).toEqual(['acme'])
  expect(pathsOf(tracing.spans())).toEqual(['request', 'request > job bill do'])
})

describe('a process without a tracer', () => {
  const traceparent = `00-${'ab'.repeat(16)}-${'cd'.repeat(8)}-01`

  it.each([
    ['stores no trace and sends no trace headers if the start has no trace', null, null],
    ['ignores a malformed trace', '{', null],
    [
      'forwards only the valid standard trace headers of a start from SQL',
      JSON.stringify({ traceparent, baggage: 'a\nb', authorization: 'forged' }),
      { traceparent },
    ],
  ])('%s', async (_, trace, expected) => {
    await using db = await freshHoldfast('sqlite')
    const sent: object[] = []
    const send: typeof fetch = async (_url, init) => {
      const usual = /^(holdfast-|accept|content-type|idempotency-key)/
      sent.push(Object.fromEntries([...new Headers(init?.headers)].filter(([name]) => !usual.test(name))))
      return Response.json({ result: null })
    }
    const pay = db.hf.saga('pay', (s) =>
      s.http('charge', { url: 'http://bank/', fetch: send, compensate: false }),
    )
    await db.query(
      sql`insert into holdfast_work_request (request_id, name, trace) values ('a', 'pay', ${trace}) returning id`,
    )
    await db.hf.worker([pay]).drain()
    expect(sent).toEqual([expected ?? {}])
    expect(await db.query('select trace from holdfast_work')).toEqual([
      { trace: expected && JSON.stringify(expected) },
    ])
  })
})
