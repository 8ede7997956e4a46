/** One shop for all tests of several stores. Its table has no unique key, so it accepts every duplicate. */
import { type Holdfast, type HoldfastOptions, silentLog } from 'holdfast'
import { holdfast as onKysely } from 'holdfast/kysely'
import { holdfast as onPg } from 'holdfast/pg'
import type { Shards } from 'holdfast/shards'
import { CompiledQuery, Kysely, PostgresDialect } from 'kysely'
import pg from 'pg'
import * as v from 'valibot'
import { expect, onTestFinished } from 'vitest'
import { until } from '#support/wait'

export type Tx = pg.PoolClient | Kysely<unknown>
export type Library = 'pg' | 'kysely'
export type Shop = Shards<Tx, ReturnType<ReturnType<typeof shopIn>>>

const Order = v.object({ id: v.number(), customer: v.number() })
type Order = v.InferOutput<typeof Order>
export const CUSTOMERS = 16
export const COLUMNS = '(customer integer, id integer, what text, updates integer default 0)'
const EFFECTS = ['order', 'invoice', 'reservation', 'shipment']
const retry = { maxAttempts: 1_000, maxDelayMs: 500 }

export function open(library: Library, url: string, given?: HoldfastOptions): Holdfast<Tx> {
  const pool = new pg.Pool({ connectionString: url, max: 6 })
  pool.on('error', () => {}).on('connect', (client) => client.on('error', () => {})) // servers crash
  const options = { log: silentLog, ...given }
  const hf =
    library === 'pg'
      ? onPg(pool, options)
      : onKysely(new Kysely({ dialect: new PostgresDialect({ pool }) }), { ...options, pool })
  onTestFinished(() => hf.close().then(() => pool.end()))
  return hf as unknown as Holdfast<Tx>
}

export const shopIn = (table: string) => (hf: Holdfast<Tx>) => {
  async function run(tx: Tx, text: string, values: unknown[]): Promise<void> {
    await ('executeQuery' in tx ? tx.executeQuery(CompiledQuery.raw(text, values)) : tx.query(text, values))
  }
  /** Also updates the row that the previous stage wrote. If that row is not visible yet, the update is lost. */
  async function note(tx: Tx, { customer, id }: Order, what: string): Promise<void> {
    const before = EFFECTS[EFFECTS.indexOf(what) - 1]
    const update = `update ${table} set updates = updates + 1 where customer = $1 and id = $2 and what = $3`
    if (before !== undefined) await run(tx, update, [customer, id, before])
    await run(tx, `insert into ${table} values ($1, $2, $3)`, [customer, id, what])
  }
  const orders = hf.topic('orders', { events: { placed: Order }, key: (order) => String(order.customer) })
  const checkout = hf.saga('checkout', async (s, order: Order) => {
    await s.transaction('reserve', (tx) => note(tx, order, 'reservation'), { retry })
    await s.sleep('pack', 1_500)
    await s.transaction('ship', (tx) => note(tx, order, 'shipment'), { retry })
  })
  const placed = (tx: Tx, order: Order) => note(tx, order, 'invoice').then(() => checkout.start(tx, order))
  const place = (order: Order) =>
    hf.once({ idempotencyKey: String(order.id) }, async (tx) => {
      await note(tx, order, 'order')
      await orders.publish(tx, 'placed', order)
    })
  return { place, work: [orders.consumer('billing', { placed }, { retry }), checkout] }
}

export const range = (from: number, to: number): number[] =>
  Array.from({ length: to - from }, (_, i) => from + i)

/** Sends each order until it is accepted, and then once more. */
export async function placeOrders(shop: Shop, ids: readonly number[]): Promise<void> {
  const place = async (id: number, customer = id % CUSTOMERS) => {
    await (await shop.of(customer)).place({ id, customer })
    return true
  }
  const insist = (id: number) => until(() => place(id), { intervalMs: 200 })
  await Promise.all(ids.map((id) => insist(id).then(() => insist(id))))
}

export async function query<Row extends object>(url: string, text: string): Promise<Row[]> {
  const client = new pg.Client({ connectionString: url })
  await client.on('error', () => {}).connect()
  return (await client.query<Row>(text).finally(() => client.end())).rows
}

/** Waits until the orders have been shipped, and expects each of their effects once. */
export async function expectOnce(
  urls: readonly string[],
  table: string,
  ids: readonly number[],
): Promise<void> {
  const read = (url: string) =>
    query<{ row: string }>(
      url,
      `select concat_ws(' ', id, what, updates) as row from ${table} where id in (${ids})`,
    )
  const wanted = ids.flatMap((id) =>
    EFFECTS.map((what) => `${id} ${what} ${what === EFFECTS.at(-1) ? 0 : 1}`),
  )
  await expect
    .poll(
      async () =>
        (await Promise.all(urls.map(read)))
          .flat()
          .map(({ row }) => row)
          .sort(),
      { interval: 300 },
    )
    .toEqual(wanted.sort())
}
