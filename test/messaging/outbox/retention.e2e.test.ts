/** Tests the size of the outbox table after many messages have passed through it. */

import pg from 'pg'
import { describe, expect, it } from 'vitest'
import { createOutbox } from '#support/message-engines'
import { startPostgres } from '#support/postgres-server'
import { openStoreAt } from '#support/store-at'
import { directBroker } from '../../../src/messaging/broker/direct/direct-broker.ts'
import { migrations } from '../../../src/migrations/index.ts'
import { migrate } from '../../../src/store/migrations/migration-runner.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'
import { relayAll } from '../idle.ts'
import { countRows, useStore } from './stores.ts'

const MESSAGES = 20_000
const ROUNDS = 10

describe('after 20,000 messages on postgres', () => {
  let store: Store
  let at: string
  useStore('postgres', (opened) => {
    ;({ store, at } = opened)
  })

  async function publish(count: number): Promise<void> {
    const outbox = createOutbox(store)
    for (let n = 0; n < count; n += 1_000) {
      await store.transaction(async (tx) => {
        for (let i = n; i < n + 1_000; i++)
          await outbox.publish(tx, { topic: 't', key: `k${i % 97}`, payload: { n: i } })
      })
    }
  }

  async function bytes(): Promise<number> {
    const [row] = await store.query<{ bytes: unknown }>(
      `select pg_total_relation_size('holdfast_outbox') as bytes`,
    )
    return Number(row?.bytes)
  }

  it('the table is empty, and does not grow from round to round', async () => {
    // PostgreSQL reuses an empty index page only after all older transactions of the server have ended. On
    // the shared server, one open transaction of another test would make the table grow in every round.
    await using server = await startPostgres()
    await using own = openStoreAt(server.url)
    ;({ store, at } = own)
    await migrate(store, migrations)
    let handled = 0
    const broker = directBroker({ handle: () => handled++ })
    const sizes: number[] = []
    for (let round = 0; round < ROUNDS; round++) {
      await publish(MESSAGES / ROUNDS)
      await relayAll(store, createOutbox(store), { broker })
      expect(await countRows(store, 'outbox')).toBe(0)
      // Vacuum explicitly, because autovacuum checks the table only once per minute.
      const client = new pg.Client({ connectionString: at })
      await client.connect()
      await client.query('vacuum holdfast_outbox')
      await client.end()
      sizes.push(await bytes())
    }
    expect(handled).toBe(MESSAGES)
    // The table grows in the first rounds, until a later vacuum has freed the empty index pages.
    expect(Math.max(...sizes), `sizes ${sizes}`).toBeLessThanOrEqual((sizes[0] as number) * (ROUNDS / 2))
    expect(await countRows(store, 'outbox_later')).toBe(0)
  })

  it('autovacuum is configured to run after a fixed number of dead rows', async () => {
    const [row] = await store.query<{ options: string[] }>(
      `select reloptions as options from pg_class where relname = 'holdfast_outbox'`,
    )
    expect(row?.options).toEqual(
      expect.arrayContaining(['autovacuum_vacuum_scale_factor=0', 'autovacuum_vacuum_threshold=2000']),
    )
  })

  it('the relay publishes everything while an unrelated transaction retains 20,000 dead rows', async () => {
    await store.execute('create table unrelated (n integer)')
    const client = new pg.Client({ connectionString: at })
    await client.connect()
    await client.query('begin isolation level repeatable read')
    await client.query('insert into unrelated values (1)')
    const seen: number[] = []
    const broker = directBroker({ handle: ({ payload }) => seen.push(JSON.parse(payload).n) })
    await publish(MESSAGES)
    expect((await relayAll(store, createOutbox(store), { broker })).relayed).toBe(MESSAGES)
    expect(await countRows(store, 'outbox')).toBe(0)
    const [dead] = await store.query<{ n: unknown }>(
      sql`select pg_relation_size('holdfast_outbox') / 8192 as n`,
    )
    expect(Number(dead?.n)).toBeGreaterThan(200)
    seen.length = 0
    await publish(1_000)
    expect((await relayAll(store, createOutbox(store), { broker })).relayed).toBe(1_000)
    expect(seen.length).toBe(1_000)
    await client.query('rollback')
    await client.end()
  })
})
