/** Needs HOLDFAST_TEST_CITUS_URL: the superuser of a coordinator with two workers. The tests crash all three. */
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { silentLog } from 'holdfast'
import { createAdmin, migrationSql } from 'holdfast/admin'
import { citusStores, createShards } from 'holdfast/shards'
import { memoryBroker } from 'holdfast/testing'
import type { PoolClient } from 'pg'
import * as v from 'valibot'
import { expect, it, onTestFinished } from 'vitest'
import { holdfast as command } from '../../packages/holdfast/test/cli/run.ts'
import { runPython } from '../python/python.ts'
import { until } from '../support/wait.ts'
import {
  COLUMNS,
  CUSTOMERS,
  expectOnce,
  type Library,
  open,
  placeOrders,
  query,
  range,
  shopIn,
} from './shop.ts'
import { crash, testShop } from './suite.ts'

const url = process.env.HOLDFAST_TEST_CITUS_URL as string
if (!url) throw new Error('set HOLDFAST_TEST_CITUS_URL')
const workers = (
  await query<{ hostname: string; port: number; nodeid: number; groupid: number }>(
    url,
    'select nodename as hostname, nodeport as port, nodeid, groupid from pg_dist_node where groupid > 0 order by groupid',
  )
).map(({ hostname, port, ...ids }) => ({ ...ids, url: Object.assign(new URL(url), { hostname, port }).href }))
const [first, second] = workers as [(typeof workers)[0], (typeof workers)[0]]
const servers = [url, first.url, second.url]
for (const server of servers) {
  await query(server, "alter system set citus.recover_2pc_interval = '1s'")
  await query(server, 'select pg_reload_conf()')
}

async function startCluster(storesPerWorker = 1) {
  const schema = `t${randomBytes(4).toString('hex')}`
  const table = `${schema}_effect`
  await query(
    url,
    `create table ${table} ${COLUMNS}; alter table ${table} replica identity full;
    select create_distributed_table('${table}', 'customer', shard_count => 4, colocate_with => 'none')`,
  )
  onTestFinished(async () => void (await query(url, `drop table ${table}`)))
  function connect(library: Library) {
    const stores = citusStores(url, {
      table,
      schema,
      storesPerWorker,
      open: (at, options) => open(library, at, options),
    })
    const shop = createShards(stores, shopIn(table))
    onTestFinished(shop.close)
    return shop
  }
  return { connect, schema, table, readFrom: [url], servers }
}

async function moveShards(
  table: string,
  from: typeof first,
  to: typeof first,
  mode = 'block_writes',
): Promise<void> {
  const shards = await query<{ shardid: string }>(
    url,
    `select shardid from pg_dist_shard join pg_dist_placement using (shardid)
    where logicalrelid = '${table}'::regclass and groupid = ${from.groupid}`,
  )
  for (const { shardid } of shards)
    await query(url, `select citus_move_shard_placement(${shardid}, ${from.nodeid}, ${to.nodeid}, '${mode}')`)
}

async function balanceAnchors(): Promise<void> {
  await query(
    url,
    "select rebalance_table_shards('holdfast_citus.anchor', shard_transfer_mode => 'block_writes')",
  )
}

async function customerOn(table: string, { groupid }: typeof first): Promise<number | undefined> {
  const [row] = await query<{ id: number }>(
    url,
    `select min(id) as id from generate_series(0, 99) id
    join pg_dist_placement on shardid = get_shard_id_for_distribution_column('${table}', id) where groupid = ${groupid}`,
  )
  return row?.id
}

/** Runs `statement` on a worker while it commits or prepares a transaction that has written `table`. */
async function whenCommitting(table: string, statement: string): Promise<void> {
  await query(
    url,
    `create or replace function ${table}_hook() returns trigger language plpgsql as $$ begin ${statement}; return null; end $$`,
  )
  await query(
    url,
    `select run_command_on_placements('${table}',
    'create constraint trigger hook after insert on %s initially deferred for each row execute function ${table}_hook()')`,
  )
}

testShop(startCluster)

it('commits on one node, stays right while rows move under load, and then says that work is not local', async () => {
  const { connect, table, schema } = await startCluster()
  const shop = connect('pg')
  await shop.migrate()
  await expect(shop.of('seven')).rejects.toThrow('not a valid integer')
  await shop.worker().start()
  await whenCommitting(table, "assert current_setting('application_name') not like 'citus_internal%'")
  await placeOrders(shop, range(0, 32))
  await expectOnce([url], table, range(0, 32))
  await whenCommitting(table, 'null')

  const config = `.cache/${schema}.config.mjs`
  mkdirSync('.cache', { recursive: true })
  writeFileSync(
    config,
    `import { holdfast } from 'holdfast'; import { citusStores, createShards } from 'holdfast/shards'
    export default createShards(citusStores('${url}', { table: '${table}', schema: '${schema}', open: holdfast }), () => ({ work: [] })).worker()`,
  )
  let [isMoving, next] = [true, 32]
  const moving = moveShards(table, first, second, 'force_logical').finally(() => {
    isMoving = false
  })
  for (; isMoving; next += 4) await placeOrders(shop, range(next, next + 4))
  await moving
  const { out } = await command(['doctor', '--config', config]).finally(() => rmSync(config))
  expect(out).toMatch(/work is no longer local: 2 of its 2 shards.*are on its own node/s)
  const ids = range(0, next + 2 * CUSTOMERS)
  await Promise.all([
    placeOrders(connect('pg'), ids),
    query(url, `select rebalance_table_shards('${table}', rebalance_strategy => 'by_shard_count')`),
  ])
  await expectOnce([url], table, ids)
})

const PYTHON = `import psycopg, sys
from holdfast_client import publish
url, schema, table = sys.argv[1:]
with psycopg.connect(url) as db:
    db.execute(f"insert into {table} values (1, 1, 'order')")
    publish(db, "orders", "placed", {"id": 1, "customer": 1}, key="1", schema=schema)`

it.each(
  ['the coordinator', 'a worker', 'a worker without an anchor'].flatMap((node) =>
    ['pg', 'kysely', 'python'].map((client) => [node, client]),
  ),
)(
  'commits no order without its event if %s crashes while another node commits, on %s',
  async (node, client) => {
    const { table, schema } = await startCluster()
    const at = node === 'the coordinator' ? url : first.url
    const hf = open(client === 'kysely' ? client : 'pg', at, { schema })
    if (client !== 'python') await hf.migrate()
    else
      await runPython(
        '-c',
        `import psycopg, holdfast_client\nwith psycopg.connect("${at}") as db: holdfast_client.migrate(db, schema="${schema}")`,
      )
    await moveShards(table, first, second)
    if (node?.endsWith('anchor')) await moveShards('holdfast_citus.anchor', first, second)
    await whenCommitting(table, 'perform pg_sleep(3)')
    const place = () =>
      client === 'python'
        ? runPython('-c', PYTHON, at, schema, table)
        : shopIn(table)(hf).place({ id: 1, customer: 1 })
    const sleeping = "select from pg_stat_activity where wait_event = 'PgSleep'"
    const crashed = until(async () => (await query(second.url, sleeping)).length > 0).then(() => crash(at))
    await Promise.all([expect(place()).rejects.toThrow(), crashed])
    await place()
    await until(
      async () =>
        (await query(second.url, `${sleeping} union all select from pg_prepared_xacts`)).length === 0,
    )
    expect(await query(url, `select from ${table}`)).toHaveLength(1)
    expect((await createAdmin(hf).delivery()).outboxes?.[0]?.ready.value).toBe(1)
  },
)

it.each([
  ['a handler', 'the coordinator'],
  ['a handler', 'a worker'],
  ['a step', 'a worker'],
  ['a step', 'the coordinator, without an anchor near the row,'],
  ['a handler behind a broker', 'a worker'],
])('lets %s of a store on %s wait for a row that another node has only prepared', async (work, node) => {
  const { table, schema } = await startCluster()
  const warnings: string[] = []
  const log = { ...silentLog, warn: (text: string) => void warnings.push(text) }
  const shared = memoryBroker()
  const broker = work.endsWith('broker') ? () => shared : undefined
  const hf = open('pg', node === 'a worker' ? first.url : url, { schema, log, broker })
  const receiver = broker ? open('pg', second.url, { schema: `${schema}_other`, broker }) : hf
  for (const one of [hf, receiver]) await one.migrate()
  await balanceAnchors()
  if (node.includes('without')) await moveShards('holdfast_citus.anchor', second, first)

  const found: number[] = []
  const look = async () => void found.push((await query(url, `select from ${table} where id = 1`)).length)
  const ordersOf = (of: typeof hf) => of.topic('orders', { events: { placed: v.number() }, key: String })
  const job = hf.saga('job', (s) => s.step('look', look))
  await receiver.worker([ordersOf(receiver).consumer('billing', { placed: look })]).start()
  await hf.worker([job]).start()

  // The row on the first worker is slow to prepare, which leaves time to pause the session on the second.
  await whenCommitting(table, 'perform pg_sleep(3) where new.id = 2')
  const [slow, announced] = [await customerOn(table, first), await customerOn(table, second)]
  const placing = hf.transaction(async (tx) => {
    await (tx as PoolClient).query('set local citus.enable_local_execution = off')
    await (tx as PoolClient).query(`insert into ${table} values (${announced}, 1), (${slow}, 2)`)
    await (work === 'a step' ? job.start(tx, undefined) : ordersOf(hf).publish(tx, 'placed', 1))
  })
  const prepared = "select pid from pg_stat_activity where state = 'idle' and query like 'PREPARE TRANS%'"
  const { pid } = await until(async () => (await query<{ pid: number }>(second.url, prepared))[0])
  const send = (name: string) =>
    query(second.url, `copy (select where false) to program 'kill -${name} ${pid}'`)
  await send('STOP')
  await until(() => found.length > 0 || warnings.some((text) => text.includes('work waits'))).finally(() =>
    send('CONT'),
  )
  await placing
  await until(() => found.length > 0)
  expect(found).toEqual([1])
})

it('serves the other stores if the worker of one has left the cluster', async () => {
  const { connect, table, schema } = await startCluster()
  await connect('pg').migrate()
  await query(url, `update holdfast_citus.ranges set groupid = 9999 where store = '${schema}_2'`)
  const shop = connect('pg')
  const worker = shop.worker()
  await worker.start()
  const served: number[] = []
  for (const id of range(0, CUSTOMERS))
    await shop.of(id).then(
      () => served.push(id),
      (error) => expect(error.message).toContain(`"${schema}_2" has left`),
    )
  expect(served.length).toBeLessThan(CUSTOMERS)
  await placeOrders(shop, served)
  await expectOnce([url], table, served)
  expect(worker.health().parts[`${schema}_2`]?.lastError).toContain('has left')
})

it('moves a store to another worker', async () => {
  const { connect, table, schema } = await startCluster(2)
  const old = connect('pg')
  await old.migrate()
  await query(
    url,
    "select rebalance_table_shards('holdfast_citus.anchor', shard_transfer_mode => 'block_writes')",
  )
  await old.worker({ ttlMs: 3_000 }).start()
  await placeOrders(old, range(0, 32))
  const name = `${schema}_2`
  expect(await command(['store', 'seal', '--store', first.url, '--schema', name])).toMatchObject({ code: 0 })
  const input = execFileSync('pg_dump', ['--schema', name, first.url])
  const env = { ...process.env, PGOPTIONS: '-c citus.enable_ddl_propagation=off' }
  execFileSync('psql', ['--set', 'ON_ERROR_STOP=1', second.url], { input, env })
  expect(await command(['store', 'unseal', '--store', second.url, '--schema', name])).toMatchObject({
    code: 0,
  })
  await query(url, `update holdfast_citus.ranges set groupid = ${second.groupid} where store = '${name}'`)
  const moved = connect('pg')
  await moved.worker().start()
  await placeOrders(moved, range(0, 48))
  await expectOnce([url], table, range(0, 48))
})

it.each(['enable_schema_based_sharding', 'use_citus_managed_tables'])(
  'creates local tables despite citus.%s',
  async (setting) => {
    const at = `${url}?options=${encodeURIComponent(`-c citus.${setting}=on`)}`
    for (const isPrinted of [false, true]) {
      const { schema } = await startCluster()
      const hf = open('pg', at, { schema })
      const isRestored = `do $$ begin assert current_setting('citus.${setting}') = 'on'; end $$`
      await (isPrinted ? query(at, (await migrationSql(hf)) + isRestored) : hf.migrate())
      let runs = 0
      for (let i = 0; i < 3; i++) await hf.once({ key: 'same' }, () => ++runs)
      expect(runs).toBe(1)
      expect(
        await query(url, `select from pg_dist_partition where logicalrelid::text like '${schema}.%'`),
      ).toEqual([])
    }
  },
)

it('refuses tables from before Citus until a migration, and a distributed schema for good', async () => {
  const { schema, table } = await startCluster()
  const write = () => open('pg', url, { schema }).once({ key: 'k' }, () => 1)
  const dropTriggers = () => query(url, `drop function ${schema}.holdfast_anchor cascade`)
  await open('pg', url, { schema }).migrate()
  await dropTriggers()
  await expect(write()).rejects.toThrow('run "holdfast migrate"')
  await open('pg', url, { schema }).migrate()
  expect(await write()).toBe(1)
  await dropTriggers()
  await query(url, `select citus_schema_distribute('${schema}')`)
  await expect(write()).rejects.toMatchObject({ code: 'UNSUPPORTED' })
  await expect(open('pg', url, { schema }).migrate()).rejects.toThrow('citus_schema_undistribute')
  await expect(runPython('-c', PYTHON, url, schema, table)).rejects.toThrow('citus_schema_undistribute')
})
