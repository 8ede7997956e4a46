/** Needs HOLDFAST_TEST_CITUS_URL: the superuser of a coordinator with two workers. The tests crash all three. */
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { silentLog } from 'holdfast'
import { createAdmin, migrationSql } from 'holdfast/admin'
import { createLocks, lockRows, mergeVersioned, readVersioned, updateVersioned } from 'holdfast/lock'
import { createMetrics } from 'holdfast/prometheus'
import { citusStores, createShards } from 'holdfast/shards'
import { memoryBroker } from 'holdfast/testing'
import type { PoolClient } from 'pg'
import * as v from 'valibot'
import { expect, it, onTestFinished } from 'vitest'
import { until } from '#support/wait'
import { holdfast as command } from '../cli/run.ts'
import { readBlocks } from '../system/docs/blocks.ts'
import { followGuide } from '../system/docs/follow-guide.ts'
import { runPython } from '../system/python/python.ts'
import { expectOnce, open, placeOrders, query, range } from './client.ts'
import { COLUMNS, CUSTOMERS, type Library, run, type Shop, shopIn } from './shop.ts'
import { crash, testShop } from './suite.ts'

const url = process.env.HOLDFAST_TEST_CITUS_URL as string
if (!url) throw new Error('set HOLDFAST_TEST_CITUS_URL')
const workers = (
  await query<{ hostname: string; port: number; nodeid: number; groupid: number }>(
    url,
    'select nodename as hostname, nodeport as port, nodeid, groupid from pg_dist_node where groupid > 0 order by groupid',
  )
).map(({ hostname, port, ...ids }) => ({
  ...ids,
  address: `${hostname}:${port}`,
  url: Object.assign(new URL(url), { hostname, port }).href,
}))
const [first, second] = workers as [(typeof workers)[0], (typeof workers)[0]]
const servers = [url, first.url, second.url]
for (const server of servers) {
  await query(server, "alter system set citus.recover_2pc_interval = '1s'")
  await query(server, 'select pg_reload_conf()')
}

async function startCluster(storesPerWorker: number | 'default' = 1, shards = 4) {
  const schema = `t${randomBytes(4).toString('hex')}`
  const table = `${schema}_effect`
  await query(
    url,
    `create table ${table} ${COLUMNS}; alter table ${table} replica identity full;
    select create_distributed_table('${table}', 'customer', shard_count => ${shards}, colocate_with => 'none')`,
  )
  onTestFinished(async () => void (await query(url, `drop table ${table}`)))
  function connect(library: Library) {
    const stores = citusStores(url, {
      table,
      schema,
      ...(storesPerWorker !== 'default' && { storesPerWorker }),
      open: (at, options) => open(library, at, options),
    })
    const shop = createShards(stores, shopIn(table))
    onTestFinished(shop.close)
    return shop
  }
  /** Runs a command with a new configuration file, because a module is loaded only once. */
  function configured(...args: string[]) {
    const config = `.cache/${schema}-${randomBytes(4).toString('hex')}.config.mjs`
    mkdirSync('.cache', { recursive: true })
    writeFileSync(
      config,
      `import { holdfast } from 'holdfast'; import { citusStores, createShards } from 'holdfast/shards'
      export default createShards(citusStores('${url}', { table: '${table}', schema: '${schema}', open: holdfast }), () => ({ work: [] })).worker()`,
    )
    return command([...args, '--config', config]).finally(() => rmSync(config))
  }
  return { connect, configured, schema, table, readFrom: [url], servers }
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

it('commits on one node, stays correct while shards move under load, and then reports that work is no longer local', async () => {
  const { connect, configured, table } = await startCluster()
  const shop = connect('pg')
  await shop.migrate()
  await balanceAnchors()
  await expect(shop.of('seven')).rejects.toThrow('not a valid integer')
  await shop.worker().start()
  await whenCommitting(table, "assert current_setting('application_name') not like 'citus_internal%'")
  await placeOrders(shop, range(0, 32))
  await expectOnce([url], table, range(0, 32))
  await whenCommitting(table, 'null')

  let [isMoving, next] = [true, 32]
  const moving = moveShards(table, first, second, 'force_logical').finally(() => {
    isMoving = false
  })
  for (; isMoving; next += 4) await placeOrders(shop, range(next, next + 4))
  await moving
  const { out } = await configured('doctor')
  expect(out).toMatch(/work is no longer local: 2 of its 2 shards.*are on its own node/s)
  const ids = range(0, next + 2 * CUSTOMERS)
  const [, remedy = ''] = /Run: holdfast (store move \S+ --to \S+)/.exec(out) ?? []
  await Promise.all([placeOrders(connect('pg'), ids), configured(...remedy.split(' '))])
  expect((await configured('doctor')).out).not.toContain('no longer local')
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
  'never commits an order without its event if %s crashes while another node commits, on %s',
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
])('makes %s of a store on %s wait for a row that another node has only prepared', async (work, node) => {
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

/** Runs `work`. The worker commits it, and loses the session before it answers, as in a crash. */
async function withLostAnswer<T>(worker: typeof first, work: () => Promise<T>): Promise<T> {
  async function waitForStandby(name: string): Promise<void> {
    await query(worker.url, `alter system set synchronous_standby_names = '${name}'`)
    await query(worker.url, 'select pg_reload_conf()')
  }
  const endWaiting = async (text: string) => {
    const waiting = `pg_stat_activity where wait_event = 'SyncRep' and query ~* '${text}'`
    return (await query(worker.url, `select pg_terminate_backend(pid) from ${waiting}`)).length > 0
  }
  await waitForStandby('nobody')
  try {
    // The setting takes effect some time after the reload. Then a commit waits until its session is ended.
    const write = "select pg_logical_emit_message(true, 'probe', '')"
    const probing = until(() =>
      query(worker.url, write).then(
        () => false,
        () => true,
      ),
    )
    await Promise.all([probing, until(() => endWaiting('^select pg_logical'))])
    return (await Promise.all([work(), until(() => endWaiting('^commit'))]))[0]
  } finally {
    await waitForStandby('')
  }
}

it.each(['pg', 'kysely'] as const)(
  'reports an unknown outcome if the only node that was written does not confirm its commit, on %s',
  async (library) => {
    const { table, schema } = await startCluster()
    const hf = open(library, url, { schema })
    await hf.migrate()
    const customer = await customerOn(table, first)
    const credit = () => hf.transaction((tx) => run(tx, `insert into ${table} values ($1, 1)`, [customer]))
    const error = await withLostAnswer(first, () => credit().catch((error: unknown) => error))
    expect(await query(url, `select from ${table}`)).toHaveLength(1)
    expect(error).toMatchObject({ code: 'COMMIT_UNKNOWN', outcome: 'unknown' })
  },
)

// Citus reports this in the same words as a lost answer. It must not look like an outage, which work waits out.
it('fails a job after its attempts if a node rejects its commit every time', async () => {
  const { table, schema } = await startCluster()
  const hf = open('pg', url, { schema })
  await hf.migrate()
  await whenCommitting(table, "raise 'a deferred constraint is violated'")
  const write = () => hf.transaction((tx) => run(tx, `insert into ${table} values (1, 1)`, []))
  const job = hf.job('write', write, { retry: { maxAttempts: 2, initialDelayMs: 1 } })
  await hf.worker([job]).start()
  await expect(job.run()).rejects.toMatchObject({ code: 'WORK_FAILED' })
  expect(await query(url, `select from ${table}`)).toEqual([])
})

// test/system/topologies has the ordinary cases.
it.each([
  [
    'a distributed table, by a key without its distribution column',
    "create_distributed_table('TABLE', 'customer')",
  ],
  ['a reference table', "create_reference_table('TABLE')"],
  ['a local table', "'TABLE'"],
])('updates each kind of version in %s, without a migration', async (_, distribute) => {
  const table = `t${randomBytes(4).toString('hex')}`
  await query(
    url,
    `create table ${table} (customer integer, id integer, tags text[], extra jsonb, version bigint default 1,
      zoned timestamptz(3) default now(), local timestamp(0) default now());
    select ${distribute.replace('TABLE', table)};
    insert into ${table} values (1, 1)`,
  )
  onTestFinished(async () => void (await query(url, `drop table ${table}`)))
  const hf = open('pg', url, { schema: table })
  const key = { id: 1 }
  for (const options of [
    {},
    { column: 'zoned', kind: 'timestamp' },
    { column: 'local', kind: 'timestamp' },
    { column: 'local', kind: 'timestamp', timeZone: 'utc' },
  ] as const) {
    const { version = '' } = (await readVersioned(hf, table, key, options)) ?? {}
    const changes = { tags: [version], extra: [version] }
    const next = await updateVersioned(hf, table, key, version, changes, options)
    await expect(updateVersioned(hf, table, key, version, { tags: [] }, options)).rejects.toMatchObject({
      code: 'VERSION_CONFLICT',
      details: { actual: next },
    })
    expect(await mergeVersioned(hf, table, key, () => ({}), options)).toMatchObject({
      version: next,
      row: changes,
    })
  }
})

it('names the remedy if a row lock spans several shards', async () => {
  const { table, schema } = await startCluster()
  const hf = open('pg', url, { schema })
  await hf.migrate()
  await expect(hf.transaction((tx) => lockRows(hf, tx, table, { id: 1 }))).rejects.toThrow(
    'one value of the distribution column',
  )
})

it.each([
  ['the coordinator', url],
  ['a worker', first.url],
])('runs the transfer of the guide in a store on %s', async (_, at) => {
  const blocks = readBlocks(readFileSync('docs/scaling/citus.md', 'utf8'))
  await query(url, blocks.find(({ text }) => text.startsWith('create table account'))?.text ?? '')
  onTestFinished(async () => {
    await query(url, 'drop table account')
    await query(at, 'set citus.enable_ddl_propagation = off; drop schema if exists holdfast cascade')
  })
  await followGuide({ page: 'scaling/citus', packages: ['pg', 'zod'], env: { DATABASE_URL: at } })
})

it('retries a transaction that deadlocks across nodes', async () => {
  const { table, schema } = await startCluster()
  const hf = open('pg', url, { schema })
  await hf.migrate()
  const customers = [await customerOn(table, first), await customerOn(table, second)]
  await query(url, `insert into ${table} values (${customers[0]}), (${customers[1]})`)
  let locked = 0
  const update = (order: typeof customers) =>
    hf.once({ scope: 'test', idempotencyKey: order.join() }, async (tx) => {
      for (const customer of order) {
        await run(tx, `update ${table} set updates = updates + 1 where customer = $1`, [customer])
        locked += 1
        await until(() => locked >= 2)
      }
    })
  await Promise.all([update(customers), update(customers.toReversed())])
  expect(locked).toBeGreaterThan(4)
  expect(await query(url, `select updates from ${table}`)).toEqual([{ updates: 2 }, { updates: 2 }])
})

it("keeps serving the other stores if one store's node has left the cluster", async () => {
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

/** Returns the arguments of a move. The test's table has no primary key. */
const moveOf = (name: string, to: typeof first, mode = 'block_writes') =>
  ['store', 'move', name, '--to', to.address, '--shard-transfer-mode', mode] as const

/** Describes the store's schema on both workers. */
async function copiesOf(name: string): Promise<string[]> {
  const state = `select case when to_regnamespace('${name}') is null then 'missing'
    when to_regproc('${name}.holdfast_sealed') is null then 'open' else 'sealed' end as state`
  return Promise.all(
    [first, second].map(async (one) => (await query<{ state: string }>(one.url, state))[0]?.state ?? ''),
  )
}

/** Places orders until the returned function is called. That function returns their ids. */
function keepOrdering(shop: Shop): () => Promise<number[]> {
  let [isOver, next] = [false, 0]
  const ordering = (async () => {
    for (; !isOver; next += 4) await placeOrders(shop, range(next, next + 4))
  })()
  return async () => {
    isOver = true
    await ordering
    return range(0, next)
  }
}

it('moves the home store and its shards under load, and running processes follow', async () => {
  const { connect, configured, table, schema } = await startCluster(2)
  const [web, background] = [connect('kysely'), connect('pg')]
  await web.migrate()
  await moveShards('holdfast_citus.anchor', second, first)
  await background.worker().start()
  using metrics = createMetrics(web, { refreshIntervalMs: 0, timeoutMs: 60_000 })
  await metrics()
  const stopOrdering = keepOrdering(web)
  const name = `${schema}_1`
  const preview = await configured(...moveOf(name, second), '--dry-run')
  expect(preview.out).toMatch(/would move.*an anchor.*shard 1 of 1.*seal.*copy.*switch.*unseal/s)
  expect(await copiesOf(name)).toEqual(['open', 'missing'])

  expect(await configured(...moveOf(name, second, 'force_logical'))).toMatchObject({ code: 0 })
  expect(await copiesOf(name)).toEqual(['missing', 'open'])
  expect((await configured(...moveOf(name, second))).out).toContain('already')
  const ids = await stopOrdering()
  await expectOnce([url], table, ids)
  expect(await metrics()).toContain(`holdfast_store_up{store="${name}"} 1`)
  for (const { hf } of await web.all()) await createLocks(hf).withLock('one', () => {})

  // No transaction of the moved store needs another node.
  await whenCommitting(table, "assert current_setting('application_name') not like 'citus_internal%'")
  const later = range(ids.length, ids.length + CUSTOMERS)
  await placeOrders(web, later)
  await expectOnce([url], table, later)
})

// The check after the copy is a second safeguard: if the seal is missing, the move fails.
it('finishes or undoes a move that was killed in any step, and never has two unsealed copies', async () => {
  const { connect, table, schema } = await startCluster(2)
  const shop = connect('pg')
  await shop.migrate()
  await balanceAnchors()
  await shop.worker({ ttlMs: 3_000 }).start()
  const stopOrdering = keepOrdering(shop)
  const name = `${schema}_2`
  async function killIn(step: string, to: typeof first): Promise<void> {
    const child = spawn(process.execPath, ['dist/cli/main.js', ...moveOf(name, to), '--store', url])
    child.stderr.on('data', (text) => String(text).includes(step) && child.kill('SIGKILL'))
    expect(await once(child, 'exit')).toEqual([null, 'SIGKILL'])
    expect(await copiesOf(name), step).not.toEqual(['open', 'open'])
  }
  for (const step of ['move shard', 'seal the', 'copy the']) await killIn(step, second)
  expect(await command([...moveOf(name, first), '--store', url])).toMatchObject({ code: 0 })
  expect(await copiesOf(name)).toEqual(['open', 'missing'])
  await killIn('switch the', second)
  expect(await command([...moveOf(name, second), '--store', url])).toMatchObject({ code: 0 })
  await killIn('unseal the', first)
  expect(await command([...moveOf(name, first), '--store', url])).toMatchObject({ code: 0 })
  expect(await copiesOf(name)).toEqual(['open', 'missing'])
  await expectOnce([url], table, await stopOrdering())
}, 600_000)

it('rejects a move that cannot succeed, and unseals the store if the copy fails', async () => {
  const { connect, schema } = await startCluster(2)
  await connect('pg').migrate()
  const name = `${schema}_2`
  const move = async (args: readonly string[] = moveOf(name, second), env = {}) => {
    const { code, out, err } = await command([...args, '--store', url], env)
    expect(code).not.toBe(0)
    return out + err
  }
  const onNode = (at: string, text: string) => query(at, `set citus.enable_ddl_propagation = off; ${text}`)
  expect(await move(moveOf('other', second))).toContain('no store "other"')
  expect(await move(['store', 'move', name, '--to', 'nowhere:1'])).toContain(second.address)
  expect(await move(undefined, { PATH: '' })).toContain('cannot run pg_')
  await onNode(second.url, `create schema ${name}`)
  expect(await move()).toContain('already has a schema')
  await onNode(second.url, `drop schema ${name}`)
  await onNode(first.url, `create table ${name}.own (id integer)`)
  expect(await move()).toContain('your table "own"')
  // The target lacks the table of this view.
  await onNode(
    first.url,
    `alter table ${name}.own set schema ${schema}_1; create view ${name}.own as table ${schema}_1.own`,
  )
  expect(await move()).toContain('pg_restore: error')
  expect(await copiesOf(name)).toEqual(['open', 'missing'])
})

it('creates four stores per node, keeps shards with their stores when a node is drained, and suggests the moves', async () => {
  const { connect, configured, table, schema } = await startCluster('default', 8)
  const shop = connect('pg')
  await shop.migrate()
  expect(await shop.all()).toHaveLength(8)
  expect(await query(url, 'select name from pg_dist_rebalance_strategy where default_strategy')).toEqual([
    { name: 'by_disk_size' },
  ])
  const rebalance = () =>
    query(
      url,
      `select rebalance_table_shards('${table}', rebalance_strategy => 'holdfast', shard_transfer_mode => 'block_writes')`,
    )
  const takeShards = (does: boolean) =>
    query(
      url,
      `select citus_set_node_property(nodename, nodeport, 'shouldhaveshards', ${does}) from pg_dist_node where nodeid = ${second.nodeid}`,
    )
  onTestFinished(async () => void (await takeShards(true)))
  await takeShards(false)
  await rebalance()
  const { out } = await configured('doctor')
  expect(out).not.toContain('no longer local')
  expect(out.match(/is drained.*\n.*/g)).toHaveLength(4)
  expect(out).toContain(`run: holdfast store move ${schema}_8 --to ${first.address}`)
})

it('does not move a shard to the node on which its store is running', async () => {
  const { connect, configured, table, schema } = await startCluster()
  await connect('pg').migrate()
  await moveShards(table, first, second)
  const { out } = await configured(...moveOf(`${schema}_1`, first))
  expect.soft(out).toContain('left 2 shards on another node')
  expect.soft(await customerOn(table, first)).toBeNull()
  await moveShards(table, first, second)
  await query(
    url,
    `select rebalance_table_shards('${table}', rebalance_strategy => 'holdfast', shard_transfer_mode => 'block_writes')`,
  )
  expect(await customerOn(table, first)).toBeNull()
})

it('doctor reports a node that has no store', async () => {
  const { connect, configured, table, schema } = await startCluster(2)
  await moveShards(table, second, first)
  await connect('pg').migrate()
  expect((await configured('doctor')).out).toMatch(
    new RegExp(
      `the worker ${second.address} has no store\\s+run: holdfast store move ${schema}_2 --to ${second.address}`,
    ),
  )
})

it('moves a store off a node that has left the cluster, and replaces a store only if it is lost', async () => {
  const { connect, configured, table, schema } = await startCluster(2)
  const shop = connect('pg')
  await shop.migrate()
  await placeOrders(shop, range(0, CUSTOMERS))
  const [left, lost] = [`${schema}_3`, `${schema}_4`]
  await expect(shop.remove(left, { force: true })).rejects.toThrow('not lost')
  await query(url, `update holdfast_citus.ranges set groupid = 9999 where store in ('${left}', '${lost}')`)
  expect((await configured('store', 'remove', left, '--force')).err).toContain('not lost')
  for (const name of [left, lost]) expect(await configured(...moveOf(name, first))).toMatchObject({ code: 0 })
  await shop.worker().start()
  await expectOnce([url], table, range(0, CUSTOMERS))

  await query(url, `update holdfast_citus.ranges set groupid = 9999 where store = '${lost}'`)
  await query(url, `update holdfast_citus.stores set port = 1 where name = '${lost}'`)
  await query(first.url, `set citus.enable_ddl_propagation = off; drop schema ${lost} cascade`)
  expect((await configured('store', 'remove', lost)).err).toContain('force')
  expect(await configured('store', 'remove', lost, '--force')).toMatchObject({ code: 0 })
  await placeOrders(shop, range(CUSTOMERS, 2 * CUSTOMERS))
  await expectOnce([url], table, range(0, 2 * CUSTOMERS))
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
      for (let i = 0; i < 3; i++) await hf.once({ scope: 'test', idempotencyKey: 'same' }, () => ++runs)
      expect(runs).toBe(1)
      expect(
        await query(url, `select from pg_dist_partition where logicalrelid::text like '${schema}.%'`),
      ).toEqual([])
    }
  },
)

it('upgrades the stores of schema version 1 on every node, and keeps them local', async () => {
  const { connect, schema, table } = await startCluster()
  await connect('pg').migrate()
  await open('pg', url, { schema: `${schema}_central` }).migrate()
  const stores: (readonly [server: string, name: string])[] = []
  const named = `select schemaname as name from pg_tables where tablename = 'holdfast_schema' and schemaname like '${schema}%'`
  for (const server of servers)
    for (const { name } of await query<{ name: string }>(server, named)) stores.push([server, name])
  expect(new Set(stores.map(([server]) => server)).size).toBe(3)
  // The schedules make their table too large for an index that blocks its writers.
  for (const [server, name] of stores)
    await query(
      server,
      `set citus.enable_ddl_propagation = off;
      alter table ${name}.holdfast_id_counter drop column server_run;
      drop index ${name}.holdfast_work_schedule_key;
      update ${name}.holdfast_schema set version = 1;
      insert into ${name}.holdfast_work_schedule (name, last_tick_ms, cron, timezone, input)
      select n, 0, '0 0 * * *', 'UTC', repeat('1', 1000) from generate_series(1, 2000) as n`,
    )

  const shop = connect('pg')
  await shop.migrate()
  await open('pg', url, { schema: `${schema}_central` }).migrate()
  for (const [server, name] of stores) {
    await query(server, `select server_run from ${name}.holdfast_id_counter`)
    const index = `select indisvalid from pg_index where indexrelid = '${name}.holdfast_work_schedule_key'::regclass`
    expect(await query(server, index)).toEqual([{ indisvalid: true }])
    expect(
      await query(server, `select from pg_dist_partition where logicalrelid::text like '${name}.%'`),
    ).toEqual([])
  }
  await shop.worker().start()
  await placeOrders(shop, range(0, 8))
  await expectOnce([url], table, range(0, 8))
})

it('rejects tables that predate Citus until they are migrated, and always rejects a distributed schema', async () => {
  const { schema, table } = await startCluster()
  const write = () => open('pg', url, { schema }).once({ scope: 'test', idempotencyKey: 'k' }, () => 1)
  const dropTriggers = () => query(url, `drop function ${schema}.holdfast_anchor cascade`)
  await open('pg', url, { schema }).migrate()
  await dropTriggers()
  await expect(write()).rejects.toThrow('run "holdfast migrate"')
  await open('pg', url, { schema }).migrate()
  expect(await write()).toBe(1)
  await dropTriggers()
  // The table of replicas has triggers, which Citus distributes only with this setting.
  await query(url, `set citus.enable_unsafe_triggers = on; select citus_schema_distribute('${schema}')`)
  await expect(write()).rejects.toMatchObject({ code: 'UNSUPPORTED' })
  await expect(open('pg', url, { schema }).migrate()).rejects.toThrow('citus_schema_undistribute')
  await expect(runPython('-c', PYTHON, url, schema, table)).rejects.toThrow('citus_schema_undistribute')
})
