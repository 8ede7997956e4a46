/**
 * Counts the work of each node with 1, 2 and 4 servers. It measures no time, because the servers share the cores.
 * With HOLDFAST_BENCH_CITUS_URL, it uses the workers of that cluster, which needs pg_stat_statements.
 */
import type { Holdfast } from 'holdfast'
import { holdfast } from 'holdfast/pg'
import { citusStores, createShards } from 'holdfast/shards'
import type pg from 'pg'
import * as v from 'valibot'
import type { Bench } from '../lib/bench.ts'
import { until } from '../lib/clients.ts'
import { atMost, type BenchTarget, type Sample, toRows } from '../lib/report.ts'
import { openPool, startOwnServer } from '../lib/server.ts'

const CUSTOMERS = 400
const METRICS = ['writing transactions', 'WAL bytes', 'prepared transactions'] as const
type Counts = Record<(typeof METRICS)[number], number>
type Stores = Parameters<typeof createShards<pg.PoolClient, { work: [] }>>[0]

export const bench: Bench = {
  withoutServer: true,
  async run({ scale, progress }) {
    const orders = CUSTOMERS * Math.ceil(2 * scale)
    const citus = process.env.HOLDFAST_BENCH_CITUS_URL
    const samples: Sample[] = []
    const targets: BenchTarget[] = []
    const first: Partial<Counts> = {}
    for (const count of [1, 2, 4]) {
      const system = `servers: ${count}`
      progress(system)
      const nodes = await (citus ? onCitus(citus, count, orders) : onPlainServers(count, orders))
      for (const metric of METRICS) {
        const values = nodes.map((node) => node[metric])
        const total = values.reduce((a, b) => a + b)
        first[metric] ??= total
        samples.push({ system, metric, unit: 'per order', value: total / orders })
        if (metric === 'prepared transactions') targets.push(atMost(`${system}, ${metric}`, total, 0))
        else {
          const offShare = values.slice(0, count).map((value) => Math.abs((value * count) / total - 1))
          targets.push(atMost(`${system}, ${metric}, off a node's share`, Math.max(...offShare), 0.2))
          targets.push(
            atMost(`${system}, ${metric}, off one server`, Math.abs(total / first[metric] - 1), 0.1),
          )
        }
      }
    }
    return { bench: 'shards', rows: toRows(samples), targets }
  },
}

async function onPlainServers(count: number, orders: number): Promise<Counts[]> {
  const servers = []
  try {
    while (servers.length < count)
      servers.push(await startOwnServer({ shared_preload_libraries: 'pg_stat_statements' }))
    const pools = servers.map(({ url }) => openPool(url, 10))
    for (const pool of pools)
      await pool.query('create extension pg_stat_statements; create table effect (customer integer)')
    const stores = Object.fromEntries(pools.map((pool, i) => [i, holdfast(pool)]))
    return await measure(
      { stores, storeOf: (key) => String(Number(key) % count), home: '0' },
      'effect',
      pools,
      orders,
    )
  } finally {
    for (const server of servers) await server.stop()
  }
}

/** A table with `count` shards uses that many workers. The coordinator's counts come last. */
async function onCitus(url: string, count: number, orders: number): Promise<Counts[]> {
  const coordinator = openPool(url, 1)
  const table = `bench_${Date.now()}`
  await coordinator.query('create extension if not exists pg_stat_statements')
  await coordinator.query(`create table ${table} (customer integer);
    select create_distributed_table('${table}', 'customer', shard_count => ${count}, colocate_with => 'none')`)
  const { rows } = await coordinator.query(`select distinct nodename as hostname, nodeport as port
    from pg_dist_shard join pg_dist_shard_placement using (shardid) where logicalrelid = '${table}'::regclass`)
  if (rows.length < count) throw new Error(`the cluster needs ${count} workers`)
  const workers = rows.map((node) => openPool(Object.assign(new URL(url), node).href, 1))
  const stores = citusStores(url, {
    table,
    schema: table,
    storesPerWorker: 1,
    open: (at, options) => holdfast(openPool(at, 10), options),
  })
  return measure(stores, table, [...workers, coordinator], orders)
}

/** An order is an idempotent request, an event, its handler, and a saga with one transaction. */
async function measure(stores: Stores, table: string, nodes: pg.Pool[], orders: number): Promise<Counts[]> {
  let shipped = 0
  const write = async (tx: pg.PoolClient, customer: number) =>
    void (await tx.query(`insert into ${table} values ($1)`, [customer]))
  const shards = createShards(stores, (hf: Holdfast<pg.PoolClient>) => {
    const topic = hf.topic('orders', { events: { placed: v.number() }, key: String })
    const ship = hf.saga('ship', async (s, customer: number) => {
      await s.transaction('ship', (tx) => write(tx, customer))
      shipped++
    })
    const billing = topic.consumer('billing', {
      placed: (tx, customer) => write(tx, customer).then(() => ship.start(tx, customer)),
    })
    return { topic, work: [billing, ship] }
  })
  await shards.migrate()
  await shards.worker().start()
  // A customer's first request also records the store, once.
  for (let customer = 0; customer < CUSTOMERS; customer++) await shards.of(customer)
  const before = await Promise.all(nodes.map(readCounts))
  // Orders go one by one. Otherwise a single server would share more commits than four that each get a quarter.
  for (let i = 0; i < orders; i++) {
    const customer = i % CUSTOMERS
    const { hf, topic } = await shards.of(customer)
    await hf.once({ idempotencyKey: String(i) }, (tx) =>
      write(tx, customer).then(() => topic.publish(tx, 'placed', customer)),
    )
    await until('the saga', () => shipped > i, 60_000)
  }
  const after = await Promise.all(nodes.map(readCounts))
  await shards.close()
  return after.map(
    (now, i) =>
      Object.fromEntries(METRICS.map((name) => [name, now[name] - (before[i] as Counts)[name]])) as Counts,
  )
}

async function readCounts(node: pg.Pool): Promise<Counts> {
  const { rows } = await node.query(`select txid_current()::float8 as "writing transactions",
    (pg_current_wal_insert_lsn() - '0/0')::float8 as "WAL bytes",
    coalesce(sum(calls), 0)::float8 as "prepared transactions" from pg_stat_statements where query ilike 'prepare transaction%'`)
  return rows[0]
}
