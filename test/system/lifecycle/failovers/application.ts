/**
 * The application of the failover test. Each transaction writes a row with a random value, which differs each
 * time that it runs. Later steps copy these values, so the audit can recognize one that comes from a lost commit.
 */
import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { SagaContext } from 'holdfast'
import { sagaStep } from 'holdfast/http'
import { createIdGenerator, feistel } from 'holdfast/id'
import * as v from 'valibot'
import { connect, query, type Tx } from '../application.ts'
import { diceOf } from '../dice.ts'
import type { Effect } from '../ledger.ts'
import type { Application } from '../plan.ts'

export interface Deployment {
  readonly seed: number
  readonly library: Application['library']
  readonly databaseUrl: string
  /** The port on which the web process serves a participant. Without it, no saga calls one. */
  readonly participantPort: number | undefined
}

/** `effect` has no unique key, so it accepts every duplicate. */
export const APPLICATION_TABLES = `
  create table effect (number bigserial, subject text, step text, value text);
  create table counter (key text primary key, count integer)`

export const LEASE_MS = 3_000

/** `placed` is the value that the order's transaction has written. It differs if a lost order is placed again. */
const Order = v.object({ id: v.string(), placed: v.string(), key: v.string(), fails: v.boolean() })
export type Order = v.InferOutput<typeof Order>

/** Records an effect in the world outside the database, which never goes back. */
export function noteOutside(subject: string, step: string, key = ''): void {
  console.log(JSON.stringify({ subject, step, key, phase: 'do', atMs: Date.now() } satisfies Effect))
}

const randomValue = () => randomUUID().slice(0, 8)

export async function write(tx: Tx, subject: string, step: string, value = randomValue()) {
  await query(tx, 'insert into effect (subject, step, value) values ($1, $2, $3)', [subject, step, value])
  return value
}

export type Shop = ReturnType<typeof openShop>

export function openShop({ seed, library, databaseUrl, participantPort }: Deployment) {
  const print = (message: string, fields?: Record<string, unknown>) =>
    console.error(new Date().toISOString(), message, fields?.saga ?? fields?.job ?? '', fields?.reason ?? '')
  const { hf } = connect(databaseUrl, library, { log: { debug() {}, info() {}, warn: print, error: print } })
  const ids = createIdGenerator(hf, { permutation: feistel({ key: 7n }), blockSize: 16 })
  const dice = diceOf(seed)
  /** Most pauses are short, and some outlast a failover. */
  const pause = () => sleep(dice.below(dice.pick([5, 50, 400, 2_000])))
  const many = { concurrencyPerWorker: 100 }

  async function callOutside(subject: string, step: string, key: string): Promise<void> {
    await pause()
    noteOutside(subject, step, key)
    await pause()
  }

  // --- events ------------------------------------------------------------------------------------------------

  const Event = v.object({ id: v.string(), key: v.string(), count: v.number() })
  type Event = v.InferOutput<typeof Event>
  const events = hf.topic('events', { events: { placed: Event, billed: Event }, key: (event) => event.key })
  const handle =
    (type: string) =>
    async (tx: Tx, { id, key, count }: Event, { attempt }: { attempt: number }) => {
      await sleep(dice.below(20))
      if (attempt === 1 && dice.chance(0.05)) throw new Error('try again')
      await write(tx, id, `single ${type}`, `${key} ${count}`)
    }
  const single = events.consumer('single', { placed: handle('placed'), billed: handle('billed') })
  const starter = events.consumer('starter', {
    async placed(tx, { id }, { publishedAtMs }) {
      await notify.start(tx, { subject: id, step: 'event notice', placed: String(publishedAtMs) })
    },
  })
  const batch = events.batchConsumer('batch', async (tx, received) => {
    for (const { type, data } of received)
      await write(tx, data.id, `batch ${type}`, `${data.key} ${data.count}`)
  })

  // --- jobs --------------------------------------------------------------------------------------------------

  const follow = hf.job(
    'follow',
    async (id: string, job) => {
      await pause()
      await job.transaction('follow', (tx) => write(tx, id, 'follow'))
      await pause()
    },
    many,
  )
  /** Handlers and jobs start it. It writes through `hf`, and its key must survive the loss of its start. */
  const notify = hf.job(
    'notify',
    async ({ subject, step, placed }: { subject: string; step: string; placed: string }, job) => {
      await callOutside(subject, step, `${placed} ${job.idempotencyKey}`)
      await hf.once({ idempotencyKey: job.idempotencyKey }, (tx) => write(tx, subject, step))
      await pause()
    },
    many,
  )
  const bill = hf.job(
    'bill',
    async ({ id, placed }: Order, job) => {
      await pause()
      const first = await job.transaction('first', (tx) => write(tx, id, 'first'))
      job.report(first)
      await callOutside(id, 'mail', `${placed} ${job.idempotencyKey}`)
      await notify.start(
        hf,
        { subject: id, step: 'job notice', placed },
        { id: `notice ${job.idempotencyKey}` },
      )
      if (job.attempt === 1 && dice.chance(0.2)) throw new Error('try again')
      const second = async (tx: Tx) => {
        await write(tx, id, 'second', first)
        await follow.start(tx, id)
        await events.publish(tx, 'billed', { id, key: id, count: 0 })
      }
      await Promise.all([
        job.transaction('id', async (tx) => write(tx, id, 'id', String(await ids.next()))),
        pause().then(() => job.transaction('second', second)),
      ])
      await pause()
      return first
    },
    many,
  )
  const keyed = hf.job(
    'keyed',
    async ({ id }: Order, job) => {
      await sleep(dice.below(200))
      await job.transaction('keyed', (tx) => write(tx, id, 'keyed'))
    },
    { key: (order) => order.key, concurrencyPerKey: (order) => (order.key === 'key-0' ? 3 : 1) },
  )
  const webhook = hf.job(
    'webhook',
    async ({ id, key }: Pick<Order, 'id' | 'key'>, job) => {
      await sleep(dice.below(50))
      if (job.attempt === 1 && dice.chance(0.05)) throw new Error('try again')
      await job.transaction('webhook', (tx) => write(tx, id, 'webhook', key))
    },
    { key: (order) => order.key, ordered: true, retry: { initialDelayMs: 1_000 } },
  )
  const index = hf.job(
    'index',
    async ({ id, key, count }: Event, job) => {
      await sleep(dice.below(300))
      await job.transaction('index', (tx) => write(tx, key, 'indexed', `${id} ${count}`))
    },
    { debounce: { key: (event) => event.key, periodMs: 200, maxDelayMs: 1_000 } },
  )
  /** It comes in backlogs, and is short enough to be prefetched. */
  const letter = hf.job('letter', (id: string, job) =>
    job.transaction('letter', (tx) => write(tx, id, 'letter')),
  )
  const leaflet = hf.batchJob('leaflet', async (tx, subjects: readonly string[]) => {
    for (const id of subjects) await write(tx, id, 'letter')
  })
  const report = hf.job('report', (tick: Date, job) => {
    noteOutside(tick.toISOString(), 'tick', job.idempotencyKey)
    return job.transaction('tick', (tx) => write(tx, tick.toISOString(), 'tick'))
  })

  // --- sagas -------------------------------------------------------------------------------------------------

  const reversible = (s: SagaContext<Tx>, id: string, step: string, value?: string) =>
    s.transaction(step, (tx) => write(tx, id, step, value), {
      compensate: (tx) => write(tx, id, `undo ${step}`),
    })

  const participant = sagaStep(hf, {
    schema: v.object({ id: v.string() }),
    do: (tx, { id }) => write(tx, id, 'hold'),
    compensate: (tx, input) => write(tx, (input as Order).id, 'undo hold'),
  })
  const wrap = hf.job('wrap', async ({ id, reserved }: { id: string; reserved: string }) => {
    await sleep(dice.below(300))
    return `${id}:${reserved}`
  })
  const pack = hf.saga('pack', async (s, { id, reserved }: { id: string; reserved: string }) => {
    await s.step('fetch', pause, { compensate: pause })
    return s.transaction('pack', (tx) => write(tx, id, 'pack', `${reserved}:${randomValue()}`), {
      compensate: (tx) => write(tx, id, 'undo pack'),
    })
  })
  const checkout = hf.saga(
    'checkout',
    async (s, { id, placed, fails }: Order) => {
      const payment = s.id()
      const reserved = await reversible(s, id, 'reserve')
      s.report(`reserved ${reserved}`)
      // Approvals and cancellations often arrive during this step, and stay in the worker's memory until it ends.
      const reviewed = await s.step('review', () => sleep(dice.below(6_000), reserved))
      await s.step('charge', (c) => callOutside(id, 'charge', `${placed} ${c.idempotencyKey} ${payment}`), {
        compensate: (c) => callOutside(id, 'refund', `${placed} ${c.idempotencyKey}`),
      })
      const url = `http://127.0.0.1:${participantPort}/`
      const held = participantPort && (await s.http<string>('hold', { url, input: { id }, compensate: true }))
      const approval = await s.receive<string>('approved')
      s.report(`approved ${reserved} ${approval}`)
      await s.sleep('rest', Math.floor(s.random() * 700))
      const { packed, wrapped } = await s.all('prepare', {
        label: (b) => b.step('print', pause).then(() => reversible(b, id, 'label')),
        wrapped: (b) => b.child('wrap', wrap, { id, reserved }),
        packed: (b) => b.child('pack', pack, { id, reserved }),
      })
      if (fails) throw new Error('out of stock')
      await reversible(s, id, 'ship', [reserved, approval, packed, wrapped, held, reviewed].join(' '))
      return reserved
    },
    { compensate: (tx, { id, placed }) => write(tx, id, 'undo placed', placed) },
  )

  const reports = hf.cron('reports', '*/4 * * * * *', report)
  const work = [
    single,
    batch,
    starter,
    notify,
    follow,
    bill,
    keyed,
    webhook,
    index,
    letter,
    leaflet,
    report,
    reports,
    wrap,
    pack,
    checkout,
  ]
  return {
    hf,
    ids,
    dice,
    pause,
    events,
    index,
    bill,
    keyed,
    webhook,
    letter,
    leaflet,
    checkout,
    participant,
    work,
  }
}
