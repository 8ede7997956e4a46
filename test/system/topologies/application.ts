/**
 * One application that uses every capability, with the public API and default options. It is written as a team
 * with shards would write it: one function defines everything, and runs for each store. Each capability
 * writes to its own table, which has no unique key and so accepts every duplicate.
 */
import { once } from 'node:events'
import { setTimeout } from 'node:timers/promises'
import { type Holdfast, silentLog } from 'holdfast'
import { sagaStep } from 'holdfast/http'
import { createIdGenerator, feistel } from 'holdfast/id'
import { createLocks, defineLeader, fence } from 'holdfast/lock'
import { createReplica, httpPeer, pnCounter } from 'holdfast/replica'
import { citusStores, createShards, type Shards } from 'holdfast/shards'
import { createTwoPhase } from 'holdfast/two-phase'
import type pg from 'pg'
import * as v from 'valibot'
import { connect, type Library, run, shopIn, type Tx } from '../../shards/shop.ts'

export const TABLES = [
  'orders',
  'row_locks',
  'counters',
  'timestamps',
  'events',
  'jobs',
  'ordered',
  'batches',
  'schedule',
  'sagas',
  'participant',
  'locks',
  'election',
  'ids',
  'log',
  'branch',
  'replicas',
] as const
export type Table = (typeof TABLES)[number]

export const COLUMNS = `(
  customer integer, id integer, what text, updates integer default 0,
  version integer default 1, updated_at timestamptz default now()
)`

export type Layout =
  | { readonly kind: 'one store'; readonly url: string; readonly schema?: string }
  | { readonly kind: 'two servers'; readonly even: string; readonly odd: string }
  | { readonly kind: 'one pool'; readonly url: string }
  | { readonly kind: 'Citus workers'; readonly url: string; readonly schema: string }

/** Everything that a process needs in order to open the application. It is passed as JSON. */
export interface Deployment {
  readonly library: Library
  readonly layout: Layout
  /** The names of the stores. */
  readonly stores: readonly string[]
  /** The start of each table's name. */
  readonly prefix: string
  /** The store that takes part in two-phase commits, and has the replica `bank`. */
  readonly bankUrl: string
  readonly bankSchema: string
  /** The HTTP server of the web process, which has the participant and the bank's replica. */
  readonly webUrl: string
}

const log = { ...silentLog, warn: console.error, error: console.error }

const Item = v.object({ customer: v.number(), id: v.number() })
const Reminder = v.object({ ...Item.entries, dueAtMs: v.number() })
export type Item = v.InferOutput<typeof Item>
export type Application = ReturnType<typeof openApplication>
type Defined = ReturnType<typeof define>

export function openApplication(deployment: Deployment) {
  const closers: (() => Promise<void>)[] = []
  const pools = new Map<string, pg.Pool>()
  function open(url: string, options?: { readonly schema: string }): Holdfast<Tx> {
    const shared = deployment.layout.kind === 'one pool' ? pools.get(url) : undefined
    const { hf, pool, close } = connect(deployment.library, url, { log, ...options }, shared)
    pools.set(url, pool)
    closers.push(close)
    return hf
  }
  const bank = open(deployment.bankUrl, { schema: deployment.bankSchema })
  const stores = openStores(deployment, open, (hf, name) => define(deployment, bank, hf, name))
  async function close(): Promise<void> {
    await stores.close()
    for (const one of closers.splice(0).reverse()) await one()
  }
  return { bank, stores, close }
}

function openStores(
  { layout, prefix, stores: [only = ''] }: Deployment,
  open: (url: string, options?: { readonly schema: string }) => Holdfast<Tx>,
  defineIn: (hf: Holdfast<Tx>, name: string) => Defined,
): Pick<Shards<Tx, Defined>, 'of' | 'all' | 'migrate' | 'close'> & {
  worker(): { start(): Promise<void>; drain(): Promise<boolean> }
} {
  if (layout.kind === 'two servers' || layout.kind === 'one pool') {
    const openShard = (name: 'even' | 'odd') =>
      layout.kind === 'one pool' ? open(layout.url, { schema: name }) : open(layout[name])
    const stores = { even: openShard('even'), odd: openShard('odd') }
    return createShards(
      { stores, storeOf: (customer) => (Number(customer) % 2 ? 'odd' : 'even'), home: 'even' },
      defineIn,
    )
  }
  const { url, schema = 'holdfast' } = layout
  if (layout.kind === 'Citus workers')
    return createShards(
      citusStores(url, { table: `${prefix}orders`, schema, storesPerWorker: 2, open }),
      defineIn,
    )
  const hf = open(url, { schema })
  const store = { ...defineIn(hf, only), name: only, hf }
  return {
    of: async () => store,
    all: async () => [store],
    worker: () => hf.worker(store.work),
    migrate: async () => void (await hf.migrate()),
    close: () => hf.close(),
  }
}

export const replicaOf = (hf: Holdfast<Tx>, id: string, { stores }: Deployment) =>
  createReplica(hf, { id, members: [...stores, 'bank'], collections: { likes: { merge: pnCounter } } })

function define(deployment: Deployment, bank: Holdfast<Tx>, hf: Holdfast<Tx>, store: string) {
  const { prefix, webUrl } = deployment
  const note = (tx: Tx, table: Table, { customer, id }: Item, what: string) =>
    run(tx, `insert into ${prefix}${table} values ($1, $2, $3)`, [customer, id, what])
  /** Also stores in `updates` how many such rows the customer already has, which shows their order. */
  const append = (tx: Tx, table: Table, { customer, id }: Item, what: string) =>
    run(
      tx,
      `insert into ${prefix}${table}
      select $1::integer, $2::integer, $3::text, count(*) from ${prefix}${table} where customer = $1 and what = $3`,
      [customer, id, what],
    )
  const keyOf = ({ customer }: Item) => String(customer)

  const shop = shopIn(`${prefix}orders`, {})(hf)

  const events = hf.topic('events', { events: { changed: Item, reminded: Reminder }, key: keyOf })
  const history = events.consumer('history', {
    changed: (tx, item) => append(tx, 'events', item, 'changed'),
    reminded: (tx, item) =>
      note(tx, 'events', item, Date.now() >= item.dueAtMs ? 'reminded' : 'reminded early'),
  })

  const sync = hf.job(
    'sync',
    (item: Item, job) =>
      job.transaction('append', async (tx) => {
        await append(tx, 'jobs', item, 'synced')
        await setTimeout(100) // another job of this customer that ran now would not count this row
      }),
    { key: keyOf, concurrencyPerKey: 1 },
  )

  const notify = hf.job(
    'notify',
    (item: Item, job) => job.transaction('append', (tx) => append(tx, 'ordered', item, 'sent')),
    { key: keyOf, ordered: true },
  )

  const index = hf.batchJob('index', async (tx, items: readonly Item[]) => {
    for (const item of items) await note(tx, 'batches', item, 'indexed')
  })

  const tick = hf.cron('tick', '* * * * * *', (tx, at) =>
    note(tx, 'schedule', { customer: 0, id: (at.getTime() / 1_000) % 86_400 }, store),
  )

  const reserve = hf.saga('reserve', (s, item: Item) =>
    s.transaction('reserve', (tx) => note(tx, 'sagas', item, 'reserved'), {
      compensate: (tx) => note(tx, 'sagas', item, 'released'),
    }),
  )
  const delivery = hf.saga('delivery', async (s, item: Item) => {
    await s.child('reserve', reserve, item)
    await s.transaction('charge', (tx) => note(tx, 'sagas', item, 'charged'), {
      compensate: (tx) => note(tx, 'sagas', item, 'refunded'),
    })
    await s.receive('packed', { timeoutMs: 3_600_000 })
    await s.transaction('ship', (tx) => note(tx, 'sagas', item, 'shipped'))
  })

  const credit = sagaStep(hf, {
    schema: Item,
    do: (tx, item) => note(tx, 'participant', item, 'credited').then(() => item),
    compensate: (tx, _input, { forward }) => note(tx, 'participant', forward, 'reversed'),
  })
  const gift = hf.saga('gift', async (s, { to, isWithdrawn }: { to: Item; isWithdrawn: boolean }) => {
    await s.http('credit', { url: `${webUrl}/credit/${to.customer}`, input: to, compensate: true })
    if (isWithdrawn) await s.receive('never sent', { timeoutMs: 3_600_000 })
  })

  const locks = createLocks(hf)
  const report = hf.job('report', (item: Item, job) =>
    locks.withLock('report', (lock) =>
      job.transaction('write', async (tx) => {
        await fence(hf, tx, lock)
        await note(tx, 'locks', item, String(lock.token))
      }),
    ),
  )

  const leader = defineLeader(hf, 'leader', async (term) => {
    await hf.transaction(async (tx) => {
      await fence(hf, tx, term)
      await note(tx, 'election', { customer: 0, id: process.pid }, `${store} ${term.token}`)
    })
    if (!term.signal.aborted) await once(term.signal, 'abort')
  })

  const ids = createIdGenerator(hf, { permutation: feistel({ key: 7n }) })
  const number = hf.job('number', async (item: Item, job) => {
    const id = await ids.next()
    await job.transaction('write', (tx) => note(tx, 'ids', item, String(id)))
  })

  function payments(table: 'log' | 'branch', log: Holdfast<Tx>) {
    const both = createTwoPhase(log, { shop: hf, bank }, { name: store })
    const pay = (item: Item) => async (tx: { shop: Tx; bank: Tx }) => {
      await note(tx.shop, table, item, 'shop')
      await note(tx.bank, table, item, 'bank')
    }
    const saga = hf.saga(`pay ${table}`, (s, item: Item) => s.twoPhase('pay', both, pay(item)))
    return { both, pay, saga }
  }
  const [log, branch] = [payments('log', hf), payments('branch', bank)]

  const replica = replicaOf(hf, store, deployment)
  const replication = replica.replication({ peers: { bank: httpPeer({ url: `${webUrl}/replica` }) } })

  return {
    ...{ note, place: shop.place, events, sync, delivery, credit, gift, locks, report, ids, number },
    ...{ notify, index, log, branch, replica },
    work: [
      ...shop.work,
      ...[history, sync, notify, index, tick, reserve, delivery, gift, report, leader, number],
      ...[log.saga, log.both.recovery, branch.saga, replication],
    ],
  }
}
