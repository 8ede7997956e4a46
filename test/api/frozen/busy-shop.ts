/** A shop with every kind of background work. Each piece of work records its name once. */

import { type Holdfast, silentLog } from 'holdfast'
import { holdfast as onKysely } from 'holdfast/kysely'
import { holdfast as onPg } from 'holdfast/pg'
import { Kysely, PostgresDialect, sql as query } from 'kysely'
import pg from 'pg'
import * as v from 'valibot'

/** The timeout of callbacks. Their transactions may keep their own rows for this long. */
export const CALLBACK_MS = 10_000

export function busyShop(url: string, library: string) {
  const pool = new pg.Pool({ connectionString: url, max: 6 })
  pool.on('error', () => {})
  const db = new Kysely<object>({ dialect: new PostgresDialect({ pool }) })
  const shop =
    library === 'kysely'
      ? define(onKysely(db, { pool, log: silentLog }), (tx, what) =>
          query`insert into effect values (${what})`.execute(tx),
        )
      : define(onPg(pool, { log: silentLog }), (tx, what) =>
          tx.query('insert into effect values ($1)', [what]),
        )
  return { ...shop, pool }
}

function define<Tx extends object>(hf: Holdfast<Tx>, record: (tx: Tx, what: string) => Promise<unknown>) {
  const limit = { timeoutMs: CALLBACK_MS }
  const jobOf = (name: string, options: object = {}) =>
    hf.job(
      name,
      (n: number, { transaction }) =>
        transaction('record', async (tx) => void (await record(tx, `${name} ${n}`)), limit),
      options,
    )
  const jobs = [
    jobOf('plain'),
    jobOf('limited', { key: (n: number) => `k${n % 2}`, concurrencyPerKey: 2 }),
    jobOf('rated', { rate: { limit: 1_000, perMs: 1_000 } }),
  ]
  const orders = hf.topic('orders', { events: { paid: v.number() }, key: String })
  const points = orders.consumer(
    'points',
    { paid: (tx, n) => record(tx, `points ${n}`) },
    { handlerTimeoutMs: CALLBACK_MS },
  )
  const checkout = hf.saga('checkout', async (s, n: number) => {
    await s.transaction('charge', (tx) => orders.publish(tx, 'paid', n).then(() => {}), {
      ...limit,
      compensate: async (tx) => void (await record(tx, `refund ${n}`)),
    })
    await s.receive('declined')
    throw new Error('the order was declined')
  })
  const report = hf.cron('report', '* * * * * *', (tx) => record(tx, 'tick'), limit)
  return {
    close: () => hf.close(),
    worker: hf.worker([...jobs, points, checkout, report]),
    /** Starts one piece of each kind, and returns the effects that it must have. */
    async order(n: number): Promise<string[]> {
      await hf.transaction(async (tx) => {
        for (const job of jobs) await job.start(tx, n)
        await checkout.start(tx, n, { id: `order ${n}` })
      })
      await checkout.get(`order ${n}`).signal('declined')
      return ['plain', 'limited', 'rated', 'points', 'refund'].map((name) => `${name} ${n}`)
    },
  }
}
