/** Every kind of work meets every incident in which the database responds, but cannot commit. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { HoldfastError, OwnTransaction } from 'holdfast'
import { sagaStep, toNodeHandler } from 'holdfast/http'
import { createTwoPhase } from 'holdfast/two-phase'
import * as v from 'valibot'
import { it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { LONG_WAIT_MS } from '#support/time/limits'
import { until } from '#support/wait'
import { deferred } from '../../../src/core/time/deferred.ts'
import { ordersOf, type Shop, startShop, write } from './server.ts'

const REQUESTS = ['transaction', 'once', 'two-phase']
const KINDS = [...REQUESTS, 'job', 'handler', 'step', 'compensation', 'participant', 'two-phase step'].sort()

interface Incident {
  begin(shop: Shop): Promise<unknown>
  end(shop: Shop): Promise<unknown>
  /** The incident lasts until the callbacks of these kinds have run four times, which is more than they may fail. */
  readonly repeats: readonly string[]
  /** The kinds that cannot commit. Default: all. */
  readonly stops?: readonly string[]
  /** Set if commits hang instead of failing. */
  readonly timeoutMs?: number
  readonly logs: RegExp
}

/** A real disk fills up in the same way: the tables that still have a free page keep accepting writes. */
const fullDisk = (timing: string): Incident => ({
  begin: ({ operator }) =>
    operator(`
      create function no_space() returns trigger language plpgsql as 'begin raise disk_full; end';
      create constraint trigger no_space after insert on effect ${timing} for each row execute function no_space()`),
  end: ({ operator }) => operator('drop trigger no_space on effect'),
  repeats: KINDS,
  logs: /disk space/,
})

const INCIDENTS: Record<string, Incident> = {
  'a full disk': fullDisk(''),
  'a disk that is full at COMMIT': fullDisk('initially deferred'),
  'a read-only server': {
    begin: ({ set }) => set('default_transaction_read_only', 'on'),
    end: ({ set }) => set('default_transaction_read_only', 'off'),
    repeats: ['transaction', 'two-phase'],
    logs: /read-only/,
  },
  'a lack of slots for prepared transactions': {
    begin: ({ operator }) => operator("begin; prepare transaction 'a'; begin; prepare transaction 'b'"),
    end: ({ operator }) => operator("rollback prepared 'a'"),
    repeats: ['two-phase', 'two-phase step'],
    stops: ['two-phase', 'two-phase step'],
    logs: /max_prepared_transactions/,
  },
  'an absent synchronous standby': {
    begin: ({ set }) => set('synchronous_standby_names', 'absent'),
    end: ({ set }) => set('synchronous_standby_names', ''),
    repeats: [],
    timeoutMs: 3_000,
    logs: /synchronous standby/,
  },
}

it.concurrent.for(Object.entries(INCIDENTS))('has each effect once after %s', async ([, incident], test) => {
  const shop = await startShop(test)
  const { hf } = shop
  await using other = await freshHoldfast('postgres', { log: shop.log })
  const { stops = KINDS, timeoutMs = LONG_WAIT_MS } = incident
  const retry = { maxAttempts: incident.timeoutMs ? 100 : 1, initialDelayMs: 50, maxDelayMs: 200 }
  const limits = { timeoutMs, retry }

  const calls = new Map<string, number>()
  const failed = new Set<string>()
  const orders = ordersOf(hf)
  const work = (kind: string) => async (tx: OwnTransaction) => {
    calls.set(kind, (calls.get(kind) ?? 0) + 1)
    await write(kind)(tx).catch(() => Promise.reject(new Error('could not save')))
    await orders.publish(tx, 'placed', kind) // this write travels with COMMIT
  }
  const begun = deferred<void>()
  const ready = new Set<string>()
  function untilIncident(kind: string): Promise<void> {
    ready.add(kind)
    return begun.promise
  }

  const step = toNodeHandler(sagaStep(hf, { do: work('participant') }))
  await using service = createServer((request, response) => void step(request, response)).listen(
    0,
    '127.0.0.1',
  )
  await once(service, 'listening')
  const url = `http://127.0.0.1:${(service.address() as AddressInfo).port}`
  const both = createTwoPhase(
    other.hf,
    { shop: hf },
    { recovery: { intervalMs: 200, inDoubtTimeoutMs: timeoutMs } },
  )

  const job = hf.job(
    'import',
    async (_: undefined, { transaction }) => {
      await untilIncident('job')
      await transaction('row', work('job'), { timeoutMs }).catch((error) => {
        failed.add('job')
        if (error.code === 'TRANSACTION_TIMEOUT') throw error
      })
    },
    { retry: { ...retry, maxAttempts: 1_000 } },
  )
  const local = hf.saga('local', async (s, kind: string) => {
    if (kind === 'compensation')
      await s.transaction('reserve', () => {}, { compensate: work(kind), ...limits })
    await s.step('wait', () => untilIncident(kind))
    if (kind === 'compensation') throw new Error('declined')
    await s.transaction('write', work(kind), limits)
  })
  const remote = other.hf.saga('remote', async (s, kind: string) => {
    if (kind === 'participant') await s.http('write', { url, input: null, compensate: false, ...limits })
    else await s.twoPhase('write', both, (tx) => work(kind)(tx.shop), limits)
  })
  const events = hf.topic('events', { events: { wait: v.null(), write: v.null() }, key: () => 'one' })
  const consumer = events.consumer(
    'billing',
    { wait: () => untilIncident('handler'), write: work('handler') },
    { retry },
  )
  await hf.worker([job, local, consumer]).start()
  await other.hf.worker([remote, both.recovery]).start()
  await both.check()
  for (const type of ['wait', 'write'] as const) await events.publish(hf, type, null)
  const handles = [
    await job.start(hf, undefined),
    await local.start(hf, 'step'),
    await local.start(hf, 'compensation'),
  ]
  await until(() => ready.size === 4)

  await incident.begin(shop)
  begun.resolve()
  for (const kind of ['participant', 'two-phase step']) handles.push(await remote.start(other.hf, kind))
  /** Repeats a request as a client does. Without an idempotency key, an unknown outcome must not be repeated. */
  function request(kind: string, send: () => Promise<unknown>) {
    function isOver({ code }: HoldfastError): boolean {
      failed.add(kind)
      test.expect.soft(code).toMatch(incident.timeoutMs ? /^[A-Z_]+$/ : 'STORE_UNAVAILABLE')
      return kind === 'transaction' && code === 'COMMIT_UNKNOWN'
    }
    return until(() => send().then(() => true, isOver), { intervalMs: 200 })
  }
  const requests = Promise.all([
    request('transaction', () => hf.transaction(work('transaction'), { timeoutMs })),
    request('once', () => hf.once({ scope: 'test', idempotencyKey: 'k' }, work('once'), { timeoutMs })),
    request('two-phase', () => both.transaction((tx) => work('two-phase')(tx.shop), { timeoutMs })),
  ])
  try {
    await test.expect
      .poll(() => [...REQUESTS, 'job'].filter((kind) => stops.includes(kind) && !failed.has(kind)))
      .toEqual([])
    await test.expect.poll(() => incident.repeats.filter((kind) => (calls.get(kind) ?? 0) < 4)).toEqual([])
    await test.expect.poll(() => shop.warnings.join()).toMatch(incident.logs)
    test.expect((await shop.effects()).filter((kind) => stops.includes(kind))).toEqual([])
  } finally {
    await incident.end(shop)
  }

  await requests
  await test.expect
    .poll(() => Promise.all(handles.map((handle) => handle.state())), { interval: 200 })
    .toEqual(['completed', 'completed', 'failed', 'completed', 'completed'])
  await test.expect.poll(shop.effects, { interval: 200 }).toEqual(KINDS)
})

it('fails a handler, and completes a job that catches the error, if another database is full', async (test) => {
  await using own = await freshHoldfast('postgres')
  await using archive = await freshHoldfast('postgres')
  const { hf } = own
  const copy = async () => void (await archive.query("do 'begin raise disk_full; end'"))
  const retry = { maxAttempts: 1 }
  const job = hf.job(
    'copy',
    (_: undefined, { transaction }) => transaction('row', copy).catch((error) => error.code),
    { retry },
  )
  const orders = ordersOf(hf)
  await hf.worker([job, orders.consumer('archive', { placed: copy }, { retry })]).start()
  await orders.publish(hf, 'placed', 'o-1')
  test.expect(await job.run(undefined)).toBe('STORE_UNAVAILABLE')
  await test.expect.poll(() => own.query('select from holdfast.holdfast_dead_letter')).toHaveLength(1)
})
