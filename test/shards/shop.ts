/**
 * One shop for all tests of several stores. Its table has no unique key, so it accepts every duplicate.
 * Child processes load this file too, so it cannot import Vitest.
 */
import { type Holdfast, type HoldfastOptions, silentLog } from 'holdfast'
import { holdfast as onKysely } from 'holdfast/kysely'
import { holdfast as onPg } from 'holdfast/pg'
import type { Shards } from 'holdfast/shards'
import { CompiledQuery, Kysely, PostgresDialect } from 'kysely'
import pg from 'pg'
import * as v from 'valibot'

export type Tx = pg.PoolClient | Kysely<unknown>
export type Library = 'pg' | 'kysely'
export type Shop = Shards<Tx, ReturnType<ReturnType<typeof shopIn>>>

const Order = v.object({ id: v.number(), customer: v.number() })
type Order = v.InferOutput<typeof Order>
export const CUSTOMERS = 16
export const COLUMNS = '(customer integer, id integer, what text, updates integer default 0)'
const EFFECTS = ['order', 'invoice', 'reservation', 'shipment']
/** Outlasts the crash of a server. */
const PATIENT = { retry: { maxAttempts: 1_000, maxDelayMs: 500 } }

/** `close` leaves a `shared` pool open. */
export function connect(library: Library, url: string, given?: HoldfastOptions, shared?: pg.Pool) {
  const pool = shared ?? new pg.Pool({ connectionString: url, max: 6 })
  pool.on('error', () => {}).on('connect', (client) => client.on('error', () => {})) // servers crash
  const options = { log: silentLog, ...given }
  const hf =
    library === 'pg'
      ? onPg(pool, options)
      : onKysely(new Kysely({ dialect: new PostgresDialect({ pool }) }), { ...options, pool })
  return {
    hf: hf as unknown as Holdfast<Tx>,
    pool,
    close: () => hf.close().then(() => (shared ? undefined : pool.end())),
  }
}

export async function run(tx: Tx, text: string, values: unknown[]): Promise<void> {
  await ('executeQuery' in tx ? tx.executeQuery(CompiledQuery.raw(text, values)) : tx.query(text, values))
}

/** `options` are those of the steps and the consumer. */
export const shopIn =
  (table: string, options: Partial<typeof PATIENT> = PATIENT) =>
  (hf: Holdfast<Tx>) => {
    /** Also updates the row that the previous stage wrote. If that row is not visible yet, the update is lost. */
    async function note(tx: Tx, { customer, id }: Order, what: string): Promise<void> {
      const before = EFFECTS[EFFECTS.indexOf(what) - 1]
      const update = `update ${table} set updates = updates + 1 where customer = $1 and id = $2 and what = $3`
      if (before !== undefined) await run(tx, update, [customer, id, before])
      await run(tx, `insert into ${table} values ($1, $2, $3)`, [customer, id, what])
    }
    const orders = hf.topic('orders', { events: { placed: Order }, key: (order) => String(order.customer) })
    const checkout = hf.saga('checkout', async (s, order: Order) => {
      await s.transaction('reserve', (tx) => note(tx, order, 'reservation'), options)
      await s.sleep('pack', 1_500)
      await s.transaction('ship', (tx) => note(tx, order, 'shipment'), options)
    })
    const placed = (tx: Tx, order: Order) => note(tx, order, 'invoice').then(() => checkout.start(tx, order))
    const place = (order: Order) =>
      hf.once({ scope: 'test', idempotencyKey: String(order.id) }, async (tx) => {
        await note(tx, order, 'order')
        await orders.publish(tx, 'placed', order)
      })
    return { place, work: [orders.consumer('billing', { placed }, options), checkout] }
  }

/** The rows that these orders leave, as `id what updates`. */
export const effectsOf = (ids: readonly number[]): string[] =>
  ids.flatMap((id) => EFFECTS.map((what) => `${id} ${what} ${what === EFFECTS.at(-1) ? 0 : 1}`))
