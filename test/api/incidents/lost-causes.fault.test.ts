/**
 * A failover loses the transaction that has started some work, or a write that a job has made through `hf`.
 * @module-tag slow
 */
import { holdfast, type OwnTransaction, silentLog, sql } from 'holdfast'
import { updateVersioned } from 'holdfast/lock'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { LaggingCluster } from '#support/database/lagging-standby'
import { until } from '#support/wait'
import { gate } from '../../work/stores.ts'

let cluster: LaggingCluster
beforeAll(async () => {
  cluster = await LaggingCluster.start()
})
afterAll(() => cluster[Symbol.asyncDispose]())

const WORKER = { ttlMs: 3_000 }

async function open() {
  await cluster.query('drop schema if exists holdfast cascade; drop table if exists effect, account')
  const hf = holdfast(cluster.url, { log: silentLog })
  onTestFinished(() => hf.close())
  await hf.migrate()
  await cluster.query(`
    create table effect (what text);
    create table account as select 1 as id, 1::bigint as version, 'old' as note`)
  const effects = async () =>
    (await cluster.query<{ what: string }>('select what from effect')).map(({ what }) => what)
  return { hf, effects }
}

/** A failover loses everything that commits after this call. */
const lag = () => cluster.attachStandby().then(() => cluster.lag())

const write = (what: string) => async (tx: OwnTransaction) => {
  await tx.execute(sql`insert into effect values (${what})`)
}

describe('work that is started again after a failover', () => {
  it.for([
    'a handler',
    'a chain of handlers',
    "a job's transaction",
    'a job',
    "a saga's transaction",
    'a tick',
  ])('keeps its idempotency key if %s has started it', async (cause) => {
    const { hf, effects } = await open()
    const [lagging, keys] = [gate(), new Set<string>()]
    const charge = hf.job('charge', async (_: unknown, { idempotencyKey, transaction }) => {
      keys.add(idempotencyKey)
      await transaction('charged', write('charged'))
    })
    const start = (tx: OwnTransaction) => charge.start(tx, 'order').then(() => {})
    const events = { placed: z.string(), billed: z.string() }
    const orders = hf.topic('orders', { events, key: (id) => id })
    const billing = orders.consumer('billing', {
      placed: (tx, id) =>
        lagging
          .pass()
          .then<unknown>(() => (id === 'a handler' ? start(tx) : orders.publish(tx, 'billed', id))),
      billed: start,
    })
    const job = hf.job('job', async (_: unknown, { transaction, idempotencyKey }) => {
      await lagging.pass()
      if (cause === 'a job') await charge.start(hf, 'order', { id: idempotencyKey })
      else await transaction('start', start)
    })
    const saga = hf.saga('saga', (s) =>
      s.step('wait', lagging.pass).then(() => s.transaction('start', start)),
    )
    const at = new Date(Date.now() + 4_000)
    const tick = hf.cron(
      'tick',
      `${at.getUTCSeconds()} ${at.getUTCMinutes()} ${at.getUTCHours()} * * *`,
      charge,
    )
    const work = [charge, billing, job, saga, ...(cause === 'a tick' ? [tick] : [])]
    const worker = hf.worker(work, WORKER)
    await worker.start()

    if (cause.includes('handler')) await orders.publish(hf, 'placed', cause)
    else if (cause !== 'a tick') await (cause.includes('job') ? job : saga).start(hf, undefined)
    // The tick must wait until the standby lags.
    await (cause === 'a tick' ? worker.stop() : lagging.reached)
    await lag()
    if (cause === 'a tick') await hf.worker(work, WORKER).start()
    lagging.open()
    await until(async () => (await effects()).length === 1)
    await cluster.failOver()
    await until(async () => (await effects()).length === 1)
    expect(keys.size).toBe(1)
  })
})

describe.for(['job', 'step'])('a write that a %s makes through hf', (caller) => {
  async function begin(how: string) {
    const { hf, effects } = await open()
    const [lagging, written] = [gate(), gate()]
    const follow = hf.job('follow', (_: unknown, { transaction }) => transaction('write', write('written')))
    const orders = hf.topic('orders', { events: { placed: z.string() }, key: (id) => id })
    const consumer = orders.consumer('writer', { placed: write('written') })
    const asRole = async (tx: OwnTransaction) => {
      await write('written')(tx)
      await tx.execute('set local role pg_monitor')
    }
    const writes: Record<string, (key: string) => Promise<unknown>> = {
      once: (idempotencyKey) => hf.once({ idempotencyKey }, write('written')),
      transaction: () => hf.transaction(write('written')),
      'a transaction with another role': () => hf.transaction(asRole),
      'a read-only transaction': () => hf.transaction((tx) => tx.execute('set transaction read only')),
      start: (id) => follow.start(hf, undefined, { id }),
      publish: (id) => orders.publish(hf, 'placed', 'a', { id }),
      updateVersioned: () => updateVersioned(hf, 'account', { id: 1 }, '1', { note: 'written' }),
    }
    let attempts = 0
    async function work({ idempotencyKey }: { idempotencyKey: string }) {
      attempts += 1
      await lagging.pass()
      await writes[how]?.(idempotencyKey)
      await written.pass()
    }
    const definition =
      caller === 'job'
        ? hf.job('invoice', (_: unknown, context) => work(context))
        : hf.saga('invoice', (s) => s.step('invoice', work))
    await hf.worker([definition], WORKER).start()
    const handle = await definition.start(hf, undefined)
    await lagging.reached
    async function outcome() {
      written.open()
      await until(async () => (await handle.state()) === 'completed')
      await hf.worker([follow, consumer]).drain()
      const updated = await cluster.query("select note from account where note = 'written'")
      return { writes: (await effects()).length + updated.length, attempts }
    }
    return { lagging, written, outcome }
  }

  it.for(['once', 'transaction', 'a transaction with another role', 'start', 'publish', 'updateVersioned'])(
    'is made again if a failover has lost it (%s)',
    async (how) => {
      const { lagging, written, outcome } = await begin(how)
      await lag()
      lagging.open()
      await written.reached
      await cluster.failOver()
      expect(await outcome()).toEqual({ writes: 1, attempts: 2 })
    },
  )

  it.for([
    ['transaction', 1],
    ['a read-only transaction', 0],
  ] as const)('is not repeated if the failover has lost nothing (%s)', async ([how, writes]) => {
    const { lagging, written, outcome } = await begin(how)
    lagging.open()
    await written.reached
    await lag()
    await cluster.failOver()
    expect(await outcome()).toEqual({ writes, attempts: 1 })
  })
})
