import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast } from 'holdfast/pg'
import type pg from 'pg'
import { inTransaction } from '../lib/in-transaction.ts'
import { benchTopic } from '../lib/topic.ts'
import { type Clients, TOPIC } from './brokers.ts'

export interface Outbox {
  /** Inserts an order, and publishes the events with these numbers in the same transaction. */
  publish(numbers: readonly number[]): Promise<unknown>
  /** Starts the relay, which reports the payloads that the broker has confirmed. Returns a function that stops it. */
  relay(onConfirmed: (payload: string) => void): Promise<() => Promise<unknown>>
  close(): Promise<unknown>
}

const BATCH_SIZE = 1_000
const POLL_MS = 10
const INSERT_ORDER = { name: 'order', text: 'insert into orders default values' }
const eventOf = (n: number) => ({ key: `key-${n % 1_000}`, value: n, note: 'x'.repeat(100) })

export async function onHoldfast(pool: pg.Pool, { broker }: Clients): Promise<Outbox> {
  const hf = holdfast(pool, { broker: () => broker })
  await hf.migrate()
  const topic = benchTopic(hf, TOPIC)
  const { publish } = broker
  return {
    publish: (numbers) =>
      hf.transaction(async (tx) => {
        await tx.query(INSERT_ORDER)
        for (const n of numbers) await topic.publish(tx, 'sent', eventOf(n))
      }),
    async relay(onConfirmed) {
      broker.publish = async (batch, options) => {
        const results = await publish(batch, options)
        for (const [i, { payload }] of batch.entries())
          if (results[i]?.kind === 'stored') onConfirmed(payload)
        return results
      }
      const worker = hf.worker([])
      await worker.start()
      return () => worker.stop()
    },
    close: () => hf.close(),
  }
}

/** The usual outbox: one loop reads rows, sends them and deletes them. It has no leases, retries or dead letters. */
export async function byHand(pool: pg.Pool, { send }: Clients): Promise<Outbox> {
  await pool.query(`
    create table outbox (
      sequence bigserial primary key,
      id text not null default gen_random_uuid(),
      key text not null,
      payload text not null
    )`)
  return {
    publish: (numbers) =>
      inTransaction(pool, async (client) => {
        await client.query(INSERT_ORDER)
        for (const data of numbers.map(eventOf)) {
          const values = [data.key, JSON.stringify({ type: 'sent', data })]
          await client.query({
            name: 'add',
            text: 'insert into outbox (key, payload) values ($1, $2)',
            values,
          })
        }
      }),
    async relay(onConfirmed) {
      let isStopped = false
      async function run(): Promise<void> {
        while (!isStopped) {
          const { rows } = await pool.query('select * from outbox order by sequence limit $1', [BATCH_SIZE])
          if (rows.length > 0) {
            await send(rows)
            for (const { payload } of rows) onConfirmed(payload)
            await pool.query('delete from outbox where sequence = any($1)', [rows.map((row) => row.sequence)])
          }
          if (rows.length < BATCH_SIZE) await sleep(POLL_MS)
        }
      }
      const running = run()
      return () => {
        isStopped = true
        return running
      }
    },
    close: async () => {},
  }
}
