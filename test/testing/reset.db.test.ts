import { basename } from 'node:path'
import { type Holdfast, holdfast, type OwnTransaction, silentLog } from 'holdfast'
import { createIdGenerator, feistel } from 'holdfast/id'
import { createLocks, defineLeader, fence } from 'holdfast/lock'
import { advance, reset } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { freshHoldfast } from '#support/fresh-holdfast'
import { type StoreKind, storeKinds } from '#support/stores'

const TABLES = {
  postgres: "select 'holdfast.' || tablename as name from pg_tables where schemaname = 'holdfast'",
  sqlite: "select name from sqlite_master where type = 'table' and name like 'holdfast%'",
}

async function openShop(kind: StoreKind) {
  const fresh = await freshHoldfast(kind, { log: silentLog })
  const { hf, url, query } = fresh
  const seen: string[] = []
  const mail = hf.job('mail', (n: number) => void seen.push(`job ${n}`))
  const orders = hf.topic('orders', { events: { placed: z.number() }, key: String })
  const worker = hf.worker([
    mail,
    orders.consumer('kitchen', { placed: (_, n) => void seen.push(`event ${n}`) }),
  ])
  /** Each test uses the same key, id and resource, with another input and a lower token. */
  const order = (n: number) =>
    hf.once({ scope: 'test', idempotencyKey: 'order', input: n }, async (tx) => {
      await fence(hf, tx, { resource: 'stock', token: BigInt(10 - n), holder: 'test' })
      await mail.start(tx, n, { id: 'mail-1' })
      await orders.publish(tx, 'placed', n)
    })
  return {
    ...fresh,
    name: { database: basename(url) },
    mail,
    worker,
    order,
    tables: async () => (await query<{ name: string }>(TABLES[kind])).map(({ name }) => name),
    async runTest(n: number) {
      await order(n)
      await worker.drain()
      expect(seen.splice(0).sort()).toEqual([`event ${n}`, `job ${n}`])
    },
  }
}

describe.each(storeKinds)('reset on %s', (kind) => {
  it('deletes everything but the schema and the counters of ids, and leaves hf usable', async () => {
    await using shop = await openShop(kind)
    const { hf, query } = shop
    const options = { permutation: feistel({ key: 7n }), blockSize: 1 }
    const id = await createIdGenerator(hf, { ...options, prefetch: false }).next()
    await shop.runTest(1)
    await reset(hf, shop.name)
    await shop.order(2) // nobody handles this order
    await createLocks(hf).acquire('stock', { ttlMs: 600_000 })
    const schema = (await shop.tables()).find((name) => name.endsWith('_schema'))
    const identity = await query(`select * from ${schema}`)

    await reset(hf, shop.name)
    const filled = []
    for (const name of await shop.tables())
      if ((await query(`select 1 from ${name}`)).length > 0) filled.push(name.replace(/.*holdfast_/, ''))
    expect(filled.sort()).toEqual(['id_counter', 'schema'])
    expect(await query(`select * from ${schema}`)).toEqual(identity)
    expect(await createIdGenerator(hf, options).next()).not.toBe(id)
    await shop.runTest(3)
  })

  it('sets the clock back after advance(), and lets an id generator keep its leased instance number', async () => {
    await using shop = await openShop(kind)
    await advance(shop.worker, 86_400_000)
    await reset(shop.hf, shop.name)
    await shop.mail.start(shop.hf, 1)
    const work = (await shop.tables()).find((name) => name.endsWith('_work'))
    const [started] = await shop.query(`select started_at_ms from ${work}`)
    expect(Number(started?.started_at_ms)).toBeLessThan(Date.now() + 3_600_000)

    await using ids = createIdGenerator(shop.hf, {
      permutation: feistel({ key: 7n }),
      instance: { leased: {} },
    })
    await ids.next()
    await reset(shop.hf, shop.name)
    const leases = (await shop.tables()).find((name) => name.endsWith('_lease'))
    expect(await shop.query(`select scope from ${leases}`)).toEqual([{ scope: 'id/ids' }])
  })

  it('deletes nothing for a wrong name, or while a worker runs in any process', async () => {
    await using shop = await openShop(kind)
    const job = await shop.mail.start(shop.hf, 1, { delayMs: 600_000 })
    await expect(reset(shop.hf, { database: 'production' })).rejects.toThrow('and not "production"')
    await expect(reset(shop.hf, undefined as never)).rejects.toMatchObject({ code: 'CONFIG_INVALID' })

    await shop.worker.start()
    await expect(reset(shop.hf, shop.name)).rejects.toThrow('await worker.stop()')
    await shop.worker.stop()

    const other: Holdfast<OwnTransaction> = holdfast(shop.url, { log: silentLog })
    const topic = other.topic('other', { events: { n: z.number() }, key: String })
    const leader = defineLeader(other, 'leader', async () => {})
    for (const work of [other.job('other', () => {}), topic.consumer('other', { n() {} }), leader]) {
      const worker = other.worker([work])
      await worker.start()
      await expect(reset(shop.hf, shop.name)).rejects.toThrow('is running on this database')
      await worker.stop()
    }
    await other.close()
    expect(await job.state()).toBe('scheduled')
    await reset(shop.hf, shop.name)
  })

  it('works after an earlier run has advanced the clock', async () => {
    await using shop = await openShop(kind)
    const earlier: Holdfast<OwnTransaction> = holdfast(shop.url, { log: silentLog })
    const topic = earlier.topic('other', { events: { n: z.number() }, key: String })
    const worker = earlier.worker([earlier.job('other', () => {}), topic.consumer('other', { n() {} })])
    await worker.start()
    await advance(worker, 86_400_000)
    await expect(reset(shop.hf, shop.name)).rejects.toThrow('is running on this database')
    await earlier.close()
    await reset(shop.hf, shop.name)
    await shop.runTest(1)
  })

  it('restores a working store after the application has emptied every table itself', async () => {
    await using shop = await openShop(kind)
    await shop.runTest(1)
    for (const name of await shop.tables()) await shop.query(`delete from ${name}`)
    const wayOut = 'call reset(hf, { database }) of holdfast/testing'
    await expect(shop.worker.drain()).rejects.toThrow(wayOut)
    if (kind === 'postgres') await expect(shop.hf.migrate()).rejects.toThrow(wayOut)
    await reset(shop.hf, shop.name)
    await shop.runTest(2)
    await shop.hf.migrate()
  })
})
