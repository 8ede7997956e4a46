/**
 * Takes a shop through the commands of "Grow your system". Its ledger has no unique keys, and is read without Holdfast.
 * @module-tag slow
 */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { expect, it, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import { freePorts } from '#support/ports'
import { freshPool } from '#support/postgres'
import { type Fixture, startFixture } from '#support/process'
import { openSqlite } from '#support/sqlite'
import { LONG_TEST_MS } from '#support/time/limits'
import { until } from '#support/wait'
import { main } from '../../../cli/process.ts'
import { holdfast as cli } from '../../../cli/run.ts'
import { GUIDE_BLOCKS, runScript, SEQUENCES_SQL, scriptWith } from '../../../system/docs/growth-guide.ts'
import { describeKafka } from './cluster.ts'
import type { Deploy } from './growing-shop.ts'

type Line = { effect?: string; isReady?: boolean }

const SELECT_EFFECTS = "select order_id || ' ' || what as effect from ledger"
const shopTables = (serial: string) => `
  create table orders (id text primary key, number bigint not null unique);
  create table ledger (line ${serial} primary key, order_id text references orders (id), what text)`

async function openWorld() {
  const folder = tempFolder('growth')
  onTestFinished(folder.remove)
  const [shopDb, billingDb, scratch] = [await freshPool(), await freshPool(), await freshPool()]
  for (const { drop } of [shopDb, billingDb, scratch]) onTestFinished(drop)
  const file = openSqlite(folder.file('shop.db'))
  file.exec(shopTables('integer'))
  // The copy must not round this number.
  file.exec(`insert into orders values ('old', ${2n ** 62n + 1n})`)
  file.close()
  await shopDb.pool.query(shopTables('serial'))
  await billingDb.pool.query('create table ledger (order_id text, what text)')
  const [shop, billing] = (await freePorts(2)) as [number, number]
  const ports = { shop, billing }
  const blocks = GUIDE_BLOCKS.filter(({ info }) => info === 'sh').map(({ text }) => text)
  const unused = new Set(blocks)
  const processes: Fixture<Line>[] = []
  const outsideEffects = () => processes.flatMap(({ lines }) => lines.flatMap(({ effect }) => effect ?? []))
  return {
    ...{ shopDb, billingDb, scratch, unused, outsideEffects },
    fileUrl: `sqlite:${folder.file('shop.db')}`,
    billingUrl: `http://127.0.0.1:${billing}/charge`,
    async copyTables(): Promise<void> {
      const copy = scriptWith('conversions').replace(
        /(?<=primaryKeys = ).*/,
        "{ orders: ['id'], ledger: ['line'] }",
      )
      await runScript(copy, folder.path, shopDb.url)
      await shopDb.pool.query(SEQUENCES_SQL)
      await runScript(scriptWith('// compare.ts'), folder.path, shopDb.url)
    },
    /** Runs the code block of the guide that contains these words. */
    async follow(words: string, SHOP = shopDb.url, BILLING = billingDb.url): Promise<string> {
      const block = blocks.find((text) => text.includes(words)) as string
      unused.delete(block)
      const script = block.replaceAll('npx holdfast', `"${process.execPath}" "${main}"`)
      const env = { ...process.env, SHOP, BILLING }
      const { stdout } = await promisify(execFile)('sh', ['-ec', script], { cwd: folder.path, env })
      return stdout
    },
    deploy(deploy: Omit<Deploy, 'port'>) {
      const args = [JSON.stringify({ ...deploy, port: ports[deploy.role] })]
      const child = startFixture<Line>(new URL('growing-shop.ts', import.meta.url), { args })
      processes.push(child)
      return {
        ready: () => child.line(({ isReady }) => isReady === true),
        stop: () => child.kill('SIGTERM'),
        log: () => child.stderr(),
      }
    },
    async send(action: 'place' | 'pack', orders: readonly string[]): Promise<void> {
      for (const order of orders)
        expect((await fetch(`http://127.0.0.1:${shop}/${action}/${order}`, { method: 'POST' })).status).toBe(
          200,
        )
    },
    fileLedger(): string[] {
      const opened = openSqlite(folder.file('shop.db'))
      const rows = opened.prepare(SELECT_EFFECTS).all() as { effect: string }[]
      opened.close()
      return rows.map(({ effect }) => effect)
    },
    async ledger(): Promise<string[]> {
      const rows = [
        ...(await shopDb.pool.query(SELECT_EFFECTS)).rows,
        ...(await billingDb.pool.query(SELECT_EFFECTS)).rows,
      ]
      return [...rows.map(({ effect }) => effect), ...outsideEffects()].sort()
    },
  }
}

function effectsOf(order: string): string[] {
  const last = order.endsWith('broken') ? ['refunded', 'fee refunded'] : ['billed', 'mailed']
  return ['quoted', 'charged', 'fee charged', 'picked', ...last].map((what) => `${order} ${what}`)
}

await describeKafka('Kafka with one node', {}, (kafka) => {
  it('applies each effect once while a shop grows from one SQLite file to two services on Kafka', {
    timeout: 2 * LONG_TEST_MS,
  }, async () => {
    const world = await openWorld()
    const { shopDb, billingDb, billingUrl, follow, deploy, send } = world
    const placed: string[] = []
    const unpacked: string[] = []
    /** Leaves orders that wait for a signal, and others that have only just been packed or placed. */
    async function trade(stage: string): Promise<void> {
      const batch = (name: string) => ['a', 'b', 'c', 'broken'].map((item) => `${stage}-${name}-${item}`)
      const [early, late] = [batch('early'), batch('late')]
      await send('place', early)
      await until(() => early.every((order) => world.outsideEffects().includes(`${order} picked`)))
      await Promise.all([send('pack', unpacked.splice(0, 5)), send('place', late)])
      for (const list of [placed, unpacked]) list.push(...early, ...late)
    }

    /** Charges an order's fee by command. The returned function cancels the order, and waits for the refund. */
    async function chargeBefore(move: string): Promise<() => Promise<void>> {
      const order = `${move}-broken`
      const untilWritten = (what: string) =>
        expect
          .poll(async () => [...world.fileLedger(), ...(await world.ledger())], { interval: 200 })
          .toContain(`${order} ${what}`)
      placed.push(order)
      await send('place', [order])
      await untilWritten('fee charged')
      return () => send('pack', [order]).then(() => untilWritten('fee refunded'))
    }

    /** Moves the consumer `billing` from one running service to the other. */
    async function moveConsumer(stage: string, from: typeof shopDb, to: typeof shopDb): Promise<void> {
      const hasRows = async ({ pool }: typeof shopDb, rows: string) =>
        (await pool.query(`select from holdfast.${rows}`)).rowCount !== 0
      await until(() => hasRows(to, 'holdfast_consumer where other_store_mark is not null'))
      const cancel = await chargeBefore(stage)
      await follow('workers pause', from.url, to.url)
      await trade(`${stage}-paused`)
      const heldPartitions =
        "holdfast_lease where scope = 'inbox/billing/orders' and name ~ '^[0-9]+$' and until_ms > 0"
      await until(async () => !(await hasRows(from, heldPartitions)))
      await follow('commands.tsv', from.url, to.url)
      await Promise.all([follow('consumers take-over', from.url, to.url), trade(stage)])
      await cancel()
    }

    let shop = deploy({ role: 'shop', url: world.fileUrl })
    await shop.ready()
    let cancel = await chargeBefore('unseal')
    await trade('file')
    await shop.stop()

    // The first move is cancelled.
    await follow('store import', world.scratch.url)
    await follow('store unseal')
    shop = deploy({ role: 'shop', url: world.fileUrl })
    await shop.ready()
    await cancel()
    cancel = await chargeBefore('import')
    await trade('reopened')
    await shop.stop()

    expect(await follow('store import')).toContain('  ledger\n  orders\n')
    await world.copyTables()
    expect((await shopDb.pool.query("select number from orders where id = 'old'")).rows).toEqual([
      { number: String(2n ** 62n + 1n) },
    ])
    shop = deploy({ role: 'shop', url: shopDb.url })
    await shop.ready()
    await send('place', placed) // the clients retry
    await cancel()

    let billing = deploy({ role: 'billing', url: billingDb.url, broker: shopDb.url })
    await until(() => billing.log().includes('take-over billing'))
    await trade('postgres')
    await moveConsumer('takeover', shopDb, billingDb)
    await billing.ready()
    await cli(['workers', 'resume', 'billing', '--store', shopDb.url])
    await moveConsumer('way-back', billingDb, shopDb)
    await cli(['workers', 'resume', 'billing', '--store', billingDb.url])
    await moveConsumer('second-takeover', shopDb, billingDb)

    cancel = await chargeBefore('remote-step')
    await shop.stop()
    shop = deploy({ role: 'shop', url: shopDb.url, billingUrl })
    await shop.ready()
    await Promise.all([follow('consumers remove'), trade('services')])
    await cancel()
    cancel = await chargeBefore('broker')

    const isQueueEmpty = async () =>
      (await shopDb.pool.query('select from holdfast.holdfast_queue_pending')).rowCount === 0
    for (;;) {
      await follow('holdfast status')
      await until(isQueueEmpty)
      await Promise.all([shop.stop(), billing.stop()])
      if (await isQueueEmpty()) break
      shop = deploy({ role: 'shop', url: shopDb.url, billingUrl })
      billing = deploy({ role: 'billing', url: billingDb.url, broker: shopDb.url })
      await Promise.all([shop.ready(), billing.ready()])
    }
    await follow('route --reset')
    shop = deploy({ role: 'shop', url: shopDb.url, billingUrl, broker: kafka.url })
    billing = deploy({ role: 'billing', url: billingDb.url, broker: kafka.url })
    await Promise.all([shop.ready(), billing.ready()])
    await cancel()
    await trade('kafka')
    await send('pack', unpacked)

    const expected = placed.flatMap(effectsOf).sort()
    await expect.poll(world.ledger, { interval: 200 }).toEqual(expected)
    await Promise.all([shop.stop(), billing.stop()])
    expect(await world.ledger()).toEqual(expected)
    for (const { pool } of [shopDb, billingDb]) {
      expect((await pool.query('select broker from holdfast.holdfast_queue_head')).rows).toEqual([
        { broker: 'kafka' },
      ])
      expect(
        (await pool.query('select distinct what from ledger order by 1')).rows.map(({ what }) => what),
      ).toEqual(['billed', 'charged', 'fee charged', 'fee refunded', 'quoted', 'refunded'])
    }
    expect([...world.unused]).toEqual([])
  })
})
