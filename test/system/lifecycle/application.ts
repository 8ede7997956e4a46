/** The generated application, as a team would write it. Worker processes and the web process both load it. */
import { once } from 'node:events'
import {
  defineSagaReplies,
  type Holdfast,
  HoldfastError,
  type HoldfastOptions,
  replyToSaga,
  type SagaContext,
  sagaHandler,
} from 'holdfast'
import { sagaStep } from 'holdfast/http'
import { holdfast as onKysely } from 'holdfast/kysely'
import { defineLeader, fence } from 'holdfast/lock'
import { holdfast as onPg } from 'holdfast/pg'
import { CompiledQuery, Kysely, PostgresDialect } from 'kysely'
import pg from 'pg'
import * as v from 'valibot'
import type { Node, Step } from '../../work/program.ts'
import type { Call } from './other-services.ts'
import { type Application, DAY_MS, type Order, type ServiceName, sellersOf, type Version } from './plan.ts'

export interface Deployment {
  readonly application: Application
  readonly service: ServiceName
  readonly version: number
  readonly databaseUrl: string
  readonly otherServicesUrl: string
}

/** The application's tables have no unique key and no sequence, so they accept every duplicate. */
export const APPLICATION_TABLES = `
  create table effect (subject text, step text, phase text, began timestamptz default now(), at timestamptz default clock_timestamp());
  create table stock (customer text primary key)`

export const POOL_SIZE = 10
export const ENCODER_SLOTS = 2
export const MAX_ATTEMPTS = 3
export const RECEIPT_STEPS = ['receipt head', 'receipt line', 'receipt total']
const retry = { maxAttempts: MAX_ATTEMPTS, initialDelayMs: 20, maxDelayMs: 300 }
const patient = { maxAttempts: 1_000, initialDelayMs: 200, maxDelayMs: 1_500 }
/** Longer than any saga of a timeline, as the guide demands for participants. */
export const STEP_RETENTION_MS = 1_500 * DAY_MS
const kept = { retentionMs: STEP_RETENTION_MS }

const isPro = ({ customer }: Order): boolean => /[02468]$/.test(customer)

export type Tx = pg.PoolClient | Kysely<unknown>
type Context = SagaContext<Tx>

export function query(tx: Tx, text: string, values: unknown[] = []): Promise<{ rows: unknown[] }> {
  return 'executeQuery' in tx ? tx.executeQuery(CompiledQuery.raw(text, values)) : tx.query(text, values)
}

/** Opens Holdfast on a pool whose sessions may be ended at any time. */
export function connect(databaseUrl: string, library: Application['library'], options: HoldfastOptions) {
  const pool = new pg.Pool({ connectionString: databaseUrl, max: POOL_SIZE })
  pool.on('error', () => {}).on('connect', (client) => client.on('error', () => {}))
  const hf =
    library === 'pg'
      ? onPg(pool, options)
      : onKysely(new Kysely({ dialect: new PostgresDialect({ pool }) }), { ...options, pool })
  return { pool, hf: hf as unknown as Holdfast<Tx> }
}

export async function note(tx: Tx, subject: string, step: string, phase = 'do'): Promise<void> {
  await query(tx, 'insert into effect (subject, step, phase) values ($1, $2, $3)', [subject, step, phase])
}

export type Service = ReturnType<typeof openService>

export function openService(deployment: Deployment, log: HoldfastOptions['log']) {
  const { application, service, databaseUrl, otherServicesUrl } = deployment
  const version = application.versions[deployment.version] as Version
  const retentionMs = application.retentionMs[service]
  const { pool, hf } = connect(databaseUrl, application.library, { log, once: { retentionMs } })

  async function call(body: Call, signal?: AbortSignal): Promise<void> {
    const response = await fetch(`${otherServicesUrl}/call`, {
      method: 'POST',
      body: JSON.stringify(body),
      signal: signal ?? null,
    })
    const reason = await response.text()
    if (response.status === 409) throw new HoldfastError('STEP_REFUSED', { reason })
    if (!response.ok) throw Object.assign(new Error(reason), { isUnavailable: response.status === 503 })
  }

  const Placed = v.object({ id: v.string(), customer: v.string(), isPoison: v.boolean() })
  const orders = hf.topic('orders', {
    events: { placed: Placed },
    key: (order) => order.customer,
    retentionMs,
  })
  const consumer = (name: string, step: string, policy: typeof retry) =>
    orders.consumer(
      name,
      {
        async placed(tx, { id, customer, isPoison }, { signal }) {
          await note(tx, id, step)
          if (step === 'billing')
            await query(tx, 'select from stock where customer = $1 for share', [customer])
          await call({ subject: id, step, fails: isPoison && step === 'billing' ? 'lost' : 'never' }, signal)
        },
      },
      { retry: policy, retentionMs },
    )

  const Ticket = v.object({ subject: v.string(), step: v.string(), fails: v.string() })
  type Ticket = v.InferOutput<typeof Ticket>
  const tickets = hf.topic('tickets', {
    events: { create: Ticket, withdraw: Ticket },
    key: (ticket) => ticket.subject,
  })
  const replies = defineSagaReplies(hf, 'replies')
  const kitchen = tickets.consumer(
    'kitchen',
    {
      create: sagaHandler(
        hf,
        async (tx, { subject, step }, { replyTo }) => {
          await note(tx, subject, step)
          await replyToSaga(hf, tx, replyTo, 'ready')
        },
        kept,
      ),
      withdraw: sagaHandler(hf, (tx, { subject, step }) => note(tx, subject, step, 'compensate'), kept),
    },
    { retry: patient },
  )
  const participant = sagaStep(hf, {
    ...kept,
    schema: Ticket,
    async do(tx, { subject, step, fails }) {
      if (fails === 'refused') throw new HoldfastError('STEP_REFUSED', { reason: 'refused' })
      await note(tx, subject, step)
    },
    compensate: (tx, input) => note(tx, (input as Ticket).subject, (input as Ticket).step, 'compensate'),
  })

  /**
   * Returns the work of a plain step: a call of a service that detects duplicates by their key. If its reply is lost, the
   * step tries to note that, and fails with an error of Holdfast instead.
   */
  const external =
    ({ id, isHeavy }: Order, step: string, phase: string, fails = 'never') =>
    ({
      idempotencyKey: key,
      caller,
      signal,
    }: {
      idempotencyKey: string
      caller: string
      signal: AbortSignal
    }) =>
      call({ subject: id, step, fails, isHeavy, effect: { phase, key, caller } }, signal).catch(
        async (error) => {
          if (error.message === 'the reply is lost') await encode.get('missing').state()
          throw error
        },
      )

  /** The ledger knows the effect as `name`. The saga knows the call as `callName`, which can repeat. */
  function runStep(
    s: Context,
    order: Order,
    { kind, name, fails, compensates }: Step,
    callName = name,
  ): Promise<unknown> {
    const { id, isHeavy } = order
    const ticket = { subject: id, step: name, fails }
    const limits = { retry, timeoutMs: DAY_MS }
    // Steps after the pivot must not have these options.
    const isReversible = compensates && order.compensates && !afterPivot.has(order)
    const undo = <T>(compensate: T) => (isReversible ? { compensate, compensateRetry: patient } : {})
    switch (kind) {
      case 'local':
        return s.step(callName, external(order, name, 'do', fails), {
          ...limits,
          ...undo(external(order, name, 'compensate')),
        })
      case 'own':
        return s.transaction(
          callName,
          (tx, { signal }) => note(tx, id, name).then(() => call({ ...ticket, isHeavy }, signal)),
          { ...limits, ...undo((tx: Tx) => note(tx, id, name, 'compensate')) },
        )
      case 'other':
        return s.http(callName, {
          url: `${otherServicesUrl}/participant`,
          input: ticket,
          ...limits,
          compensate: false,
          ...undo(true),
        })
      // In this application, a step that involves two services is a command with a reply.
      case 'both':
        return s.message(callName, tickets, 'create', ticket, {
          reply: { on: replies },
          ...(isReversible && { compensate: { type: 'withdraw', data: ticket } as const }),
        })
    }
  }

  /** Each replay decodes its own input, so an entry belongs to one run of the code. */
  const afterPivot = new WeakSet<Order>()

  async function runNode(s: Context, order: Order, node: Node): Promise<unknown> {
    const { name } = node
    const branch = (nodes: readonly Node[]) => async (b: Context) => {
      for (const inner of nodes) await runNode(b, order, inner)
    }
    switch (node.kind) {
      case 'sleep':
        return s.sleep(name, node.ms * 50)
      case 'receive':
        return s.receive(name)
      case 'pivot':
        return s.pivot(name, external(order, name, 'do'), { retry, timeoutMs: DAY_MS })
      case 'tcc':
        return s.tcc(name, {
          try: external(order, name, 'do'),
          confirm: external(order, name, 'confirm'),
          cancel: external(order, name, 'compensate'),
          retry,
          compensateRetry: patient,
          timeoutMs: DAY_MS,
        })
      case 'patch':
        return version.isPatched && s.patched(name) && runStep(s, order, node.step)
      case 'try':
        return runStep(s, order, node.steps[0]).catch(() => runStep(s, order, node.steps[1]))
      case 'child':
        return s.child(name, child, {
          order,
          steps: [{ ...node.step, kind: 'own', name, fails: 'never' }, node.step],
        })
      case 'native':
        return Promise.all(node.branches.map((nodes) => branch(nodes)(s)))
      case 'race':
      case 'all':
        return s[node.kind](
          name,
          Object.fromEntries(node.branches.map((nodes, i) => [`b${i}`, branch(nodes)])),
        )
      default:
        return runStep(s, order, node)
    }
  }

  async function payOut(s: Context, order: Order, pay: Step): Promise<void> {
    const reserve = external(order, 'reserve', 'do')
    const key = s.id()
    const sellers = await s.step(
      'reserve',
      (context) => reserve({ ...context, idempotencyKey: key }).then(() => sellersOf(key)),
      {
        retry,
        timeoutMs: DAY_MS,
        compensate: external(order, 'reserve', 'compensate'),
        compensateRetry: patient,
      },
    )
    // A skipped reservation has no result.
    for (const seller of sellers ?? []) await runStep(s, order, { ...pay, name: `pay ${seller}` }, 'pay')
  }

  async function runProgram(first: Context, input: Order): Promise<void> {
    const order = { ...input }
    const errors: unknown[] = []
    let s = first
    if (order.payout !== undefined) await payOut(s, order, order.payout)
    for (const [index, node] of order.program.nodes.entries()) {
      s.report(index)
      try {
        const result = await runNode(s, order, node)
        if (node.kind !== 'pivot') continue
        s = result as Context
        afterPivot.add(order)
      } catch (error) {
        if (order.errors === 'thrown') throw error
        if (order.errors === 'wrapped') throw new Error('the order cannot be fulfilled')
        errors.push(error)
      }
    }
    if (errors.length > 0) throw errors[0]
    if (order.program.throws) throw new Error('the program throws')
    s.report(order.program.nodes.length)
  }

  const child = hf.saga('child', async (s, { order, steps }: { order: Order; steps: Step[] }) => {
    for (const step of steps) await runStep(s, order, step)
  })
  // Its first attempt writes other things than the later ones, and in another order.
  const receipt = hf.job(
    'receipt',
    async (id: string, { attempt, transaction, signal }) => {
      for (const step of attempt === 1 ? RECEIPT_STEPS.slice(1) : RECEIPT_STEPS.toReversed())
        await transaction(step, (tx) => note(tx, id, step))
      await call({ subject: `receipt of ${id}`, step: 'send', fails: 'never' }, signal)
      // The service cannot fail for it, because a kill repeats an attempt under the same number.
      if (attempt === 1) throw new Error('the receipt is incomplete')
    },
    { retry: patient, retentionMs },
  )
  /** The first webhook of each event waits for a retry, so that later ones could overtake it. */
  const webhook = hf.job(
    'webhook',
    async ({ id }: { id: string; customer: string }, { attempt, transaction, signal }) => {
      if (attempt === 1 && id.endsWith('-0')) throw new Error('the endpoint is busy')
      await call({ subject: `webhook of ${id}`, step: 'send', fails: 'never' }, signal)
      await transaction('sent', (tx) => note(tx, id, 'webhook'))
    },
    {
      key: ({ customer }) => `endpoint of ${customer}`,
      ordered: true,
      retry: { ...patient, initialDelayMs: 1_500 },
      retentionMs,
    },
  )
  /** It comes in backlogs, and is short enough to be prefetched. */
  const letter = hf.job(
    'letter',
    (id: string, job) => job.transaction('write', (tx) => note(tx, 'letters', id)),
    { retry: patient, retentionMs },
  )
  /** It is part of the same backlogs. */
  const leaflet = hf.batchJob(
    'leaflet',
    async (tx, ids: readonly string[]) => {
      for (const id of ids) await note(tx, 'letters', id)
    },
    { retry: patient, retentionMs, maxBatchSize: 20 },
  )
  const sagas = {
    checkout: hf.saga('checkout', runProgram, { retentionMs }),
    job: hf.saga('job', runProgram, {
      retentionMs,
      concurrency: application.jobConcurrency,
      key: (order) => order.customer,
      concurrencyPerKey: (order) => (isPro(order) ? 2 : 1),
      ratePerKey: { limit: (order) => (isPro(order) ? 6 : 3), perMs: 500 },
      compensate: (tx, { id }) => note(tx, id, 'compensate'),
    }),
  }
  const schedule = (name: string, cron: string) =>
    hf.cron(
      name,
      cron,
      async (tx, tick) => {
        await query(tx, 'select 1') // begins the transaction, whose start the effect records
        await call({ subject: name, step: 'run', fails: 'never', isHeavy: true })
        await note(tx, name, tick.toISOString())
      },
      { retry: patient },
    )
  const importer = defineLeader(hf, 'importer', async (term) => {
    await hf.transaction((tx) => fence(hf, tx, term))
    if (!term.signal.aborted) await once(term.signal, 'abort')
  })

  const work = {
    shop: [
      sagas.checkout,
      sagas.job,
      child,
      receipt,
      webhook,
      letter,
      leaflet,
      replies,
      consumer('billing', 'billing', retry),
      consumer(version.mailConsumer, 'mail', patient),
      ...(version.hasCrm ? [consumer('crm', 'crm', patient)] : []),
      ...(version.mailingHour === null ? [] : [schedule('mailing', `0 ${version.mailingHour} * * *`)]),
      schedule('sweep', `*/${version.sweepSeconds} * * * * *`),
    ],
    office: [kitchen, consumer('archive', 'archive', patient), importer],
  }
  const worker = hf.worker(work[service], {
    ttlMs: 6_000,
  })
  // Every process of both services also runs long jobs, on a few slots.
  const encode = hf.saga('encode', (s) =>
    s.step('run', ({ signal }) => call({ subject: s.sagaId, step: 'encode', fails: 'never' }, signal)),
  )
  const encoder = hf.worker([encode], { ttlMs: 6_000, concurrency: ENCODER_SLOTS })

  /** Serves a customer's request. `beforeCommit` runs only if the request is not a repetition. */
  const place = (order: Order, beforeCommit?: (tx: Tx) => unknown) =>
    hf.once({ idempotencyKey: order.id, scope: order.customer }, async (tx) => {
      const { id, customer, isPoison, delayMs, totalTimeoutMs } = order
      await note(tx, id, 'request')
      await orders.publish(tx, 'placed', { id, customer, isPoison }, { id, delayMs })
      await sagas[order.saga].start(tx, order, { id, ...(totalTimeoutMs && { totalTimeoutMs }) })
      await receipt.start(tx, id)
      await webhook.start(tx, { id, customer })
      await beforeCommit?.(tx)
      return id
    })
  return {
    hf,
    worker,
    encoder,
    encode,
    letter,
    leaflet,
    sagas,
    participant,
    place,
    close: () => hf.close().then(() => pool.end()),
  }
}
