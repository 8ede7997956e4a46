/** A team that has only jobs never sees the word "saga". */
import { setTimeout as sleep } from 'node:timers/promises'
import { inspect } from 'node:util'
import * as api from '@opentelemetry/api'
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace'
import { instrument } from 'holdfast/opentelemetry'
import { createMetrics } from 'holdfast/prometheus'
import { expect, it, onTestFinished } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { LONG_WAIT_MS } from '#support/time/limits'
import { until } from '#support/wait'
import { holdfast } from '../../cli/run.ts'

const JOB_COMMANDS = ['list', 'show', 'run', 'retry', 'cancel', 'skip', 'abandon', 'purge']

/**
 * Matches source paths in stack traces, which may contain "saga". Users never see them, because the published
 * package is a bundle.
 */
const SOURCE_PATH = /\/src\/work\/[\w/-]+\.ts/g

const textOf = (value: unknown) =>
  typeof value === 'string'
    ? value
    : inspect(value, { depth: null, maxArrayLength: null, maxStringLength: null })

function recordSpans() {
  const exporter = new InMemorySpanExporter()
  api.trace.setGlobalTracerProvider(
    new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] }),
  )
  const instrumentation = instrument(api)
  onTestFinished(() => {
    instrumentation.close()
    api.trace.disable()
  })
  return () =>
    exporter
      .getFinishedSpans()
      .map(({ name, attributes, status, events }) => ({ name, attributes, status, events }))
}

it('runs jobs through a success, a retry, a failure and a timeout without the word "saga"', async () => {
  const logs: unknown[] = []
  const write = (...line: unknown[]) => void logs.push(line)
  await using fresh = await freshHoldfast('postgres', {
    log: { debug: write, info: write, warn: write, error: write },
  })
  const { hf, url, query } = fresh
  const spans = recordSpans()
  using metrics = createMetrics(hf, { timeoutMs: LONG_WAIT_MS })
  const cli = async (line: string) => {
    const { out, err } = await holdfast([...line.split(' '), '--store', url])
    return out + err
  }

  let isDown = true
  const mail = hf.job(
    'mail',
    async (how: string, { attempt, signal, transaction }) => {
      await transaction('note', () => how)
      if (how === 'slow') await sleep(60_000, undefined, { signal })
      if ((how === 'flaky' && attempt === 1) || (how === 'down' && isDown))
        throw new Error('the mailbox is full')
    },
    { retry: { maxAttempts: 2, initialDelayMs: 1 }, onFailure: () => {} },
  )
  const nightly = hf.cron('nightly', '* * * * * *', () => Promise.reject(new Error('no report')), {
    retry: { maxAttempts: 1 },
  })
  const worker = hf.worker([mail, nightly])
  await worker.start()
  await Promise.all([mail.run('fine'), mail.run('flaky'), mail.start(hf, 'later', { delayMs: 3_600_000 })])
  const errors = [
    await mail.run('down', { id: 'down' }).catch((error) => error),
    await mail.run('slow', { id: 'slow', totalTimeoutMs: 200 }).catch((error) => error),
  ]
  expect(errors).toMatchObject([
    { code: 'WORK_FAILED', details: { id: 'down', type: 'job' } },
    { code: 'WORK_FAILED', details: { id: 'slow', error: { code: 'WORK_TIMEOUT' } } },
  ])
  await until(async () => (await cli('jobs list --state failed')).includes('nightly'))

  const met: Record<string, unknown> = { errors, health: worker.health() }
  for (const line of [
    'status',
    'status --json',
    'status --help',
    'jobs list --json',
    'jobs show down',
    'jobs show down --json',
    'jobs show none',
    'doctor',
  ])
    met[line] = await cli(line)
  met.metrics = await metrics()
  isDown = false
  met.retry = await cli('jobs retry down')
  await mail.get('down').result()
  await worker.stop()
  for (const line of ['audit', 'jobs --help', ...JOB_COMMANDS.map((name) => `jobs ${name} --help`)])
    met[line] = await cli(line)

  const tables = await query<{ name: string }>(
    "select tablename as name from pg_tables where schemaname = 'holdfast' order by 1",
  )
  const written = []
  for (const { name } of tables) {
    const rows = await query(`select * from holdfast.${name}`)
    met[name] = { name, rows }
    if (rows.length > 0) written.push(name)
  }
  // The indexes of this header hold only the commands and replies of real sagas.
  met.catalog =
    await query(`select indexdef from pg_indexes where schemaname = 'holdfast' and indexdef not like '%"holdfast-saga"%'
    union all select column_name from information_schema.columns where table_schema = 'holdfast'
    union all select pg_get_functiondef(oid) from pg_proc where pronamespace = 'holdfast'::regnamespace`)
  Object.assign(met, { logs, spans: spans() })

  expect(written).toEqual(expect.arrayContaining(['holdfast_work', 'holdfast_work_call', 'holdfast_audit']))
  expect(met.metrics).toContain('holdfast_work{name="mail",state="scheduled"} 1')
  expect(textOf(met.spans)).toContain('job mail do')
  expect(textOf(logs)).toContain('job failed permanently')
  expect(met['jobs purge --help']).toContain('delete finished jobs')
  const found = Object.entries(met).flatMap(([place, value]) =>
    (
      textOf(value)
        .replace(SOURCE_PATH, '')
        .match(/.{0,60}saga.{0,60}/gi) ?? []
    ).map((text) => `${place}: ${text}`),
  )
  expect(found).toEqual([])
})

it('says "job" in the errors of a job', async () => {
  await using fresh = await freshHoldfast('postgres')
  const { hf } = fresh
  const [mail, other] = [hf.job('mail', async (_n: number) => {}), hf.job('other', async (_n: number) => {})]
  const cancelled = await mail.start(hf, 1, { id: 'a' })
  await mail.start(hf, 1, { id: 'b' })
  await cancelled.cancel()
  for (const call of [
    () => cancelled.result(),
    () => mail.start(hf, 2, { id: 'b' }),
    () => other.start(hf, 1, { id: 'b' }),
    () => mail.get('none').result(),
    () => mail.get('none').state(),
    () => mail.get('none').cancel(),
    () => mail.get('b').result({ sigal: 1 } as never),
    async () => hf.worker([mail, mail]),
  ]) {
    const { message } = await call().then(
      () => expect.unreachable(),
      (error) => error,
    )
    expect(message).toMatch(/\bjob\b/)
    expect(message).not.toMatch(/saga/i)
  }
})
