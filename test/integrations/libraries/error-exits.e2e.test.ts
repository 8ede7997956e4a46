/**
 * Each library quotes the values of a failed statement in its own way. These values must not appear in any
 * output of the process (an *exit*), such as a log.
 * @module-tag slow
 */
import { inspect } from 'node:util'
import * as api from '@opentelemetry/api'
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace'
import { HoldfastError, type Logger, silentLog, sql } from 'holdfast'
import { createAdmin, createStudio } from 'holdfast/admin'
import { sagaStep, toNodeHandler } from 'holdfast/http'
import { instrument } from 'holdfast/opentelemetry'
import { createMetrics } from 'holdfast/prometheus'
import * as v from 'valibot'
import { afterAll, expect, it, onTestFinished, vi } from 'vitest'
import type { Foreign } from '#support/foreign'
import { LONG_WAIT_MS } from '#support/time/limits'
import { until } from '#support/wait'
import { internalsOf } from '../../../src/api/internals.ts'
import { printCommandError } from '../../../src/cli/print-error.ts'
import { consoleLog } from '../../../src/core/diagnostics/log.ts'
import { exceptionOf } from '../../../src/integrations/thrift-server/exceptions.ts'
import { serveThrift } from '../../../src/integrations/thrift-server/serve-thrift.ts'
import { readWork } from '../../../src/primitives/thrift/idl.ts'
import { background } from '../../../src/primitives/worker/background.ts'
import { listen, readUrl, send } from '../../studio/http.ts'
import { clientOf, TOKEN } from '../thrift-server/served.ts'
import { type Connected, connect, freshPlace, setups } from './setups.ts'

const [NUMBER, TEXT, PASSWORD] = [987_650_123, 'DE02120300000000202051', 'hunter2']
const SECRETS = new RegExp([NUMBER, TEXT, PASSWORD].join('|'))

const spans = new InMemorySpanExporter()
api.trace.setGlobalTracerProvider(
  new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter: spans })] }),
)
afterAll(() => api.trace.disable())

type Failure = (tx: Foreign) => Promise<unknown>

function failuresOf({ db }: Connected): Failure[] {
  const refused: Failure = async (tx) => db.insert(tx, NUMBER)
  // The value includes SQL quotes, because `db.insert` pastes it into the statement for some libraries.
  const wrongType: Failure = async (tx) => db.insert(tx, `'${TEXT}'` as never)
  const wrapped: Failure = (tx) =>
    refused(tx).catch((cause) => {
      throw new Error(`could not save: ${cause.message}`, { cause })
    })
  const address: Failure = () =>
    Promise.reject(new Error(`no answer from https://shop:${PASSWORD}@pay.example`))
  return [refused, wrongType, wrapped, address]
}

/** Lets a job, a saga and a consumer fail, and returns the text of each output afterwards. */
async function exitsOfWork({ hf }: Connected, failures: Failure[]): Promise<Record<string, unknown>> {
  const retry = { maxAttempts: 2, initialDelayMs: 1 }
  const fail = (tx: Foreign, i: number) => failures[i]?.(tx)
  const job = hf.job('job', (i: number, { transaction }) => transaction('save', (tx) => fail(tx, i)), {
    retry,
  })
  const saga = hf.saga('saga', (s, i: number) => s.transaction('save', (tx) => fail(tx, i), { retry }))
  const topic = hf.topic('topic', { events: { saved: v.number() }, key: String })
  const consumer = topic.consumer('consumer', { saved: fail }, { retry })
  const metrics = createMetrics(hf, { timeoutMs: LONG_WAIT_MS })
  const tracing = instrument(api, { holdfast: hf })
  onTestFinished(() => void [metrics.close(), tracing.close()])
  spans.reset()

  const started = []
  for (const i of failures.keys()) {
    started.push(await job.start(hf, i), await saga.start(hf, i))
    await hf.transaction((tx) => topic.publish(tx, 'saved', i))
  }
  const worker = hf.worker([job, saga, consumer])
  await worker.start()
  const results = await Promise.all(started.map((handle) => handle.result().catch((error) => error.stack)))
  const admin = createAdmin(hf)
  await until(async () => (await admin.deadLetters())?.items.length === failures.length)

  await using thrift = await serveThrift(hf, { token: TOKEN, log: silentLog, work: [job, saga], port: 0 })
  const client = await clientOf(thrift)
  const states = []
  for (const { id } of started) states.push(await client.call(readWork, { id }))
  const { store } = internalsOf('test', hf)
  const tables = ['work', 'work_call', 'dead_letter']
  const failed = spans.getFinishedSpans().filter(({ status }) => status.code === api.SpanStatusCode.ERROR)
  expect(failed.length).toBeGreaterThanOrEqual(3 * failures.length)
  return {
    results,
    'stored errors': await Promise.all(
      tables.map((name) => store.read(sql`select * from ${store.table(name)}`)),
    ),
    'studio and command line': await Promise.all(started.map(({ id }) => admin.workItem(id))),
    'state over Thrift': states,
    spans: failed.map(({ status, attributes, events }) => ({ status, attributes, events })),
    metrics: await metrics(),
  }
}

/** Returns the text of each output after the application's code has thrown `error`. */
async function exitsOfError({ hf }: Connected, error: Error): Promise<Record<string, unknown>> {
  const fail = () => Promise.reject(error)
  const refuse = () =>
    Promise.reject(new HoldfastError('STEP_REFUSED', { reason: 'no', message: error.message }))
  const answerOf = async (listener: Foreign, path = '') => {
    using server = await listen(listener)
    const step = { 'holdfast-saga': 'a', 'holdfast-step': 'b', 'holdfast-phase': 'do', 'holdfast-epoch': '1' }
    return (await (path === '' ? send(server.url, step, {}) : send(readUrl(server.url, path)))).text
  }
  const { clock } = internalsOf('test', hf).store
  const part = background({ name: 'relay', clock, log: consoleLog, drainTimeoutMs: 0 }, fail)
  part.start()
  await until(() => part.health().lastError !== undefined)
  await part.stop().catch(() => {})
  const printed: string[] = []
  const print = (text: string) => void printed.push(text)
  printCommandError(error, {
    io: { out: print, err: print, colour: false, env: {} },
    json: true,
    verbose: true,
  })
  return {
    health: part.health(),
    'failure of a participant': await answerOf(toNodeHandler(sagaStep(hf, { do: fail }))),
    'refusal of a participant': await answerOf(toNodeHandler(sagaStep(hf, { do: refuse }))),
    route: await answerOf(toNodeHandler(fail)),
    studio: await answerOf(createStudio(hf, { authorize: fail }), 'overview'),
    'exception of Thrift': inspect(exceptionOf(error)),
    'error of a command': printed,
  }
}

const textOf = (shown: unknown) =>
  JSON.stringify(shown, (_, value) => (typeof value === 'bigint' ? String(value) : value))

// PGlite takes seconds to start, so only the project `libraries` includes it.
const cases = setups.filter(({ version, driver }) => version !== 'root' || driver !== 'pglite')

it.each(cases)(
  'no error output reveals a value or a password with $version $name on $driver',
  async (setup) => {
    const logs: unknown[] = []
    const write = (...parts: unknown[]) => void logs.push(parts)
    const log: Logger = { debug: write, info: write, warn: write, error: write }
    const spies = [vi.spyOn(console, 'warn'), vi.spyOn(console, 'error')].map((spy) =>
      spy.mockImplementation(write),
    )
    onTestFinished(() => void spies.map((spy) => spy.mockRestore()))
    await using place = await freshPlace(setup)
    await using on = await connect(setup, place.at, undefined, { log })
    await on.hf.migrate()
    await on.db.raw(on.db.root, 'create table item (id integer primary key check (id < 1000))')
    const failures = failuresOf(on)

    const shown = Object.entries(await exitsOfWork(on, failures))
    for (const failure of failures) {
      let thrown!: Error
      const caught: Foreign = await on.hf
        .transaction((tx) =>
          failure(tx).catch((error) => {
            thrown = error
            throw error
          }),
        )
        .catch((error) => error)
      expect([caught, caught.cause]).toContain(thrown)
      const { message, stack } = thrown
      shown.push(...Object.entries(await exitsOfError(on, thrown)))
      expect(thrown).toMatchObject({ message, stack })
    }
    const leaks = [...shown, ['logs', logs] as const].filter(([, text]) => SECRETS.test(textOf(text)))
    expect(
      leaks.map(([exit, text]) => `${exit}: ${textOf(text).match(`.{0,200}(?:${SECRETS.source})`)}`),
    ).toEqual([])
    expect(textOf(logs)).toContain('https://shop:***@pay.example')
  },
)
