/**
 * The contenders, through their public APIs and with their best settings. Each does the same work: one
 * transaction inserts an order and publishes a message, and the handler inserts one invoice.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { Logger, makeWorkerUtils, run } from 'graphile-worker'
import { holdfast, type OwnTransaction, sql } from 'holdfast'
import { PgBoss } from 'pg-boss'
import type { Foreign } from '../../test/support/foreign.ts'
import { inTransaction } from '../lib/in-transaction.ts'
import { openPool } from '../lib/server.ts'

export interface Order {
  readonly id: number
  readonly key: string
  /** The start of the business transaction, on a clock that all processes share. */
  readonly atMs: number
  readonly note: string
}

export interface System {
  publish(order: Order): Promise<unknown>
  /** Starts a consumer for each topic. Only the first topic has messages. Returns a function that stops them. */
  consume(onStart: (order: Order) => void, topics: readonly string[]): Promise<() => Promise<unknown>>
}

export const TABLES = `
  create table orders (id int primary key);
  create table invoices (order_id int);
  create index on invoices (order_id);
  create table markers (order_id int primary key)`
export const TOPIC = 't0'
const CONNECTIONS = 26
const HANDLERS = 16

const insertOrder = ({ id }: Order) => ({
  name: 'order',
  text: 'insert into orders values ($1)',
  values: [id],
})
const insertInvoice = ({ id }: Order) => ({
  name: 'invoice',
  text: 'insert into invoices values ($1)',
  values: [id],
})

const insertInvoices = (orders: readonly Order[]) => ({
  name: 'invoices',
  text: 'insert into invoices select unnest($1::integer[])',
  values: [orders.map(({ id }) => id)],
})

const schema = {
  '~standard': { version: 1, vendor: 'bench', validate: (value: unknown) => ({ value: value as Order }) },
} as const

type Insert = (tx: Foreign, table: 'orders' | 'invoices', id: number) => unknown

async function onHoldfast(
  hf: ReturnType<typeof holdfast>,
  insert: Insert,
  { isBatch = false, isOneStatement = false, queue = {}, retentionMs = 3_600_000 } = {},
): Promise<System> {
  await hf.migrate()
  const topicOf = (name: string) =>
    hf.topic(name, { events: { placed: schema }, key: (order) => (order as Order).key, retentionMs })
  const orders = topicOf(TOPIC)
  return {
    publish: (order) =>
      hf.transaction(async (tx) => {
        await insert(tx, 'orders', order.id)
        await orders.publish(tx, 'placed', order)
      }),
    async consume(onStart, topics) {
      const placed = (tx: OwnTransaction, data: unknown) => {
        onStart(data as Order)
        return insert(tx, 'invoices', (data as Order).id)
      }
      async function placedAll(tx: OwnTransaction, events: readonly { data: unknown }[]): Promise<void> {
        const batch = events.map(({ data }) => data as Order)
        if (isOneStatement) {
          batch.forEach(onStart)
          await tx.execute(sql`insert into invoices select unnest(${batch.map(({ id }) => id)}::integer[])`)
        } else for (const order of batch) await placed(tx, order)
      }
      const consumers = topics.map((name) =>
        isBatch ? topicOf(name).batchConsumer('c', placedAll) : topicOf(name).consumer('c', { placed }),
      )
      const worker = hf.worker(consumers, { queue })
      await worker.start()
      return () => worker.stop()
    },
  }
}

const ownInsert: Insert = (tx, table, id) =>
  tx.execute(
    table === 'orders' ? sql`insert into orders values (${id})` : sql`insert into invoices values (${id})`,
  )

const own = (options?: Parameters<typeof onHoldfast>[2]) => (url: string) =>
  onHoldfast(holdfast(url, { maxConnections: CONNECTIONS }), ownInsert, options)

const through = (name: 'drizzle' | 'prisma') => async (url: string) => {
  const { libraries, loader } = await import('../../test/integrations/libraries/libraries.ts')
  const library = await libraries[name]({ load: loader('newest'), driver: 'pg', at: url, max: CONNECTIONS })
  const tag = name === 'drizzle' && loader('newest')('drizzle-orm').sql
  const insert: Insert = (tx, table, id) =>
    tag
      ? tx.execute(tag`insert into ${tag.identifier(table)} values (${id})`)
      : tx.$executeRawUnsafe(`insert into ${table} values ($1)`, id)
  return onHoldfast(library.connect(library.pool ? { pool: library.pool } : {}), insert)
}

async function graphile(url: string): Promise<System> {
  const pool = openPool(url, CONNECTIONS)
  const logger = new Logger(() => () => {})
  await (await makeWorkerUtils({ pgPool: pool, logger })).migrate()
  const text = `select 1 from graphile_worker.add_job('${TOPIC}', $1::json)`
  return {
    publish: (order) =>
      inTransaction(pool, async (client) => {
        await client.query(insertOrder(order))
        await client.query({ name: 'add', text, values: [JSON.stringify(order)] })
      }),
    async consume(onStart, topics) {
      const task = async (order: unknown) => {
        onStart(order as Order)
        await pool.query(insertInvoice(order as Order))
      }
      const taskList = Object.fromEntries(topics.map((name) => [name, task]))
      const worker = {
        concurrentJobs: HANDLERS,
        pollInterval: 500,
        localQueue: { size: 500 },
        completeJobBatchDelay: 0,
        failJobBatchDelay: 0,
      }
      const runner = await run({ pgPool: pool, logger, noHandleSignals: true, taskList, preset: { worker } })
      return () => runner.stop()
    },
  }
}

/**
 * Gives the guarantees of Holdfast's default consumer. A named queue for each key runs its jobs one at a time, and
 * each job commits its invoice together with a marker row that detects a repeat.
 */
async function orderedGraphile(url: string): Promise<System> {
  const pool = openPool(url, CONNECTIONS)
  const logger = new Logger(() => () => {})
  await (await makeWorkerUtils({ pgPool: pool, logger })).migrate()
  const text = `select 1 from graphile_worker.add_job('${TOPIC}', $1::json, queue_name => $2)`
  const mark = { name: 'mark', text: 'insert into markers values ($1) on conflict do nothing' }
  return {
    publish: (order) =>
      inTransaction(pool, async (client) => {
        await client.query(insertOrder(order))
        await client.query({ name: 'add', text, values: [JSON.stringify(order), order.key] })
      }),
    async consume(onStart) {
      const handle = (order: Order) =>
        inTransaction(pool, async (client) => {
          onStart(order)
          const { rowCount } = await client.query({ ...mark, values: [order.id] })
          if (rowCount === 1) await client.query(insertInvoice(order))
        })
      const taskList = { [TOPIC]: (order: unknown) => handle(order as Order) }
      // With few keys, some slots find no job, and by default then rest for two seconds.
      const worker = { concurrentJobs: HANDLERS, pollInterval: 100 }
      const runner = await run({ pgPool: pool, logger, noHandleSignals: true, taskList, preset: { worker } })
      return () => runner.stop()
    },
  }
}

/** `ordered` keeps the order of a key, and commits 100 jobs together with their completion. */
const pgBoss =
  (mode: 'notify' | 'ordered', { isOneStatement = false } = {}) =>
  async (url: string): Promise<System> => {
    const [notify, isOrdered] = [mode === 'notify', mode === 'ordered']
    // pg-boss has its own pool here, which counts towards its connections. Ordered handlers write through it.
    const ownConnections = isOrdered ? 16 : 4
    const pool = openPool(url, CONNECTIONS - ownConnections)
    const boss = new PgBoss({ connectionString: url, max: ownConnections, useListenNotify: notify })
    boss.on('error', () => {})
    await boss.start()
    const queue = { notify, ...(isOrdered && { policy: 'key_strict_fifo' as const }) }
    await boss.createQueue(TOPIC, queue)
    // pg-boss does not prepare its insert, so this adapter does.
    const names = new Map<string, string>()
    const nameOf = (text: string) => names.get(text) ?? names.set(text, `boss${names.size}`).get(text)
    return {
      publish: (order) =>
        inTransaction(pool, async (client) => {
          const executeSql = (text: string, values: unknown[] = []) =>
            client.query({ name: nameOf(text) as string, text, values })
          await client.query(insertOrder(order))
          await boss.send(TOPIC, order, { db: { executeSql }, ...(isOrdered && { singletonKey: order.key }) })
        }),
      async consume(onStart, topics) {
        const size = isOrdered
          ? { batchSize: 100, localConcurrency: 4 }
          : { batchSize: 500, localConcurrency: 1 }
        const options = {
          ...size,
          pollingIntervalSeconds: 0.5,
          burstWhenBatchFull: true,
          transactional: isOrdered,
        }
        const handle = async (jobs: { data: Order }[], tx: Foreign) => {
          const waiting = jobs.values()
          const work = async () => {
            for (const { data } of waiting) {
              onStart(data)
              await (isOrdered ? tx.executeSql(insertInvoice(data)) : pool.query(insertInvoice(data)))
            }
          }
          await Promise.all(Array.from({ length: isOrdered ? 1 : HANDLERS }, work))
        }
        const handleAll = (jobs: { data: Order }[], tx: Foreign) => {
          const batch = jobs.map(({ data }) => data)
          batch.forEach(onStart)
          return tx.executeSql(insertInvoices(batch)).then(() => {})
        }
        for (const name of topics) {
          await boss.createQueue(name, queue)
          await boss.work(name, options, (isOneStatement ? handleAll : handle) as never)
        }
        return () => Promise.all(topics.map((name) => boss.offWork(name)))
      },
    }
  }

/** The usual hand-written queue. It has no retries, no dead letters and no order per key. */
async function bareSql(url: string): Promise<System> {
  const pool = openPool(url, CONNECTIONS)
  await pool.query('create table if not exists jobs (id bigserial primary key, data jsonb not null)')
  const take = {
    name: 'take',
    text: 'delete from jobs where id = (select id from jobs order by id limit 1 for update skip locked) returning data',
  }
  return {
    publish: (order) =>
      inTransaction(pool, async (client) => {
        await client.query(insertOrder(order))
        await client.query({ name: 'add', text: 'insert into jobs (data) values ($1)', values: [order] })
      }),
    async consume(onStart) {
      let isStopped = false
      const work = async () => {
        while (!isStopped) {
          let order: Order | undefined
          await inTransaction(pool, async (client) => {
            order = (await client.query(take)).rows[0]?.data
            if (order === undefined) return
            onStart(order)
            await client.query(insertInvoice(order))
          })
          if (order === undefined) await sleep(100)
        }
      }
      const workers = Array.from({ length: HANDLERS }, work)
      return () => {
        isStopped = true
        return Promise.all(workers)
      }
    },
  }
}

export const SYSTEMS = {
  holdfast: own(),
  async 'holdfast (baseline)'(url: string) {
    const other = await import(`${process.env.HOLDFAST_BENCH_BASELINE}/dist/index.js`)
    return onHoldfast(other.holdfast(url, { maxConnections: CONNECTIONS }), ownInsert, {})
  },
  'holdfast (batches)': own({ isBatch: true }),
  'holdfast (one statement per batch)': own({ isBatch: true, isOneStatement: true }),
  'holdfast (retention running)': own({ retentionMs: 100, queue: { sweepIntervalMs: 200 } }),
  'holdfast (Drizzle)': through('drizzle'),
  'holdfast (Prisma)': through('prisma'),
  'graphile-worker': graphile,
  'graphile-worker (ordered)': orderedGraphile,
  'pg-boss (notify)': pgBoss('notify'),
  'pg-boss (ordered)': pgBoss('ordered'),
  'pg-boss (ordered, one statement per batch)': pgBoss('ordered', { isOneStatement: true }),
  'bare SQL': bareSql,
} satisfies Record<string, (url: string) => Promise<System>>

export type SystemName = keyof typeof SYSTEMS
