/** Checks the documented behavior behind a transaction-pooling proxy. */

import pg from 'pg'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { createOutbox, startConsumer, storeQueue } from '#support/message-engines'
import { locksOn, twoPhaseOn } from '#support/on-store'
import { pgbouncerServer } from '#support/pgbouncer'
import { freshDatabase } from '#support/postgres'
import { describeWith } from '#support/servers'
import { postgres } from '#support/store-engines'
import { until } from '#support/wait'
import { describeBaseContract } from '../../../../../test/contracts/base.ts'
import { describeStoreContract } from '../../../../../test/contracts/store.ts'
import { judgeProxy, readProxyFacts } from '../../../src/cli/doctor/proxy.ts'
import { migrations } from '../../../src/migrations/index.ts'
import { migrate } from '../../../src/store/migrations/migration-runner.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'

const kit = { describe, it, expect, beforeEach, afterEach }

describeWith(await pgbouncerServer(), 'behind PgBouncer in transaction mode', (proxy) => {
  async function open() {
    const database = await freshDatabase()
    const connectionString = `${proxy}${new URL(database.url).pathname}`
    const pools: pg.Pool[] = []
    const connect = (options: { prepare?: boolean; clock?: Store['clock'] } = {}): Store => {
      const pool = new pg.Pool({ connectionString })
      pools.push(pool)
      return postgres(pool, options)
    }
    return {
      connect,
      close: async () => {
        await Promise.all(pools.map((pool) => pool.end()))
        await database.drop()
      },
    }
  }

  describeStoreContract(kit, 'PgBouncer', async () => {
    const { connect, close } = await open()
    return { store: connect(), other: connect(), close }
  })

  describeBaseContract(kit, 'PgBouncer', async () => {
    const { connect, close } = await open()
    return { store: connect(), other: connect(), withClock: (clock) => connect({ clock }), close }
  })

  it('delivers each order once to a handler that acquires a lock', async () => {
    const { connect, close } = await open()
    try {
      const store = connect()
      await migrate(store, migrations)
      await store.execute(sql`create table paid (id text primary key, seen int not null)`)
      const outbox = createOutbox(store)
      await using broker = storeQueue(connect())
      await using relay = outbox.relay({ broker })
      const locks = locksOn(store)
      for (let i = 0; i < 30; i++)
        await store.transaction((tx) =>
          outbox.publish(tx, { topic: 'order', key: `k${i % 3}`, payload: { i } }),
        )
      await using consumer = startConsumer(connect(), {
        broker,
        topic: 'order',
        group: 'payments',
        handler: async (tx, { id }) => {
          await using _lock = await locks.acquire('till', { waitTimeoutMs: 20_000 })
          await tx.execute(sql`insert into paid (id, seen) values (${id}, 1)`)
        },
      })
      await until(() => consumer.stats().handled === 30)
      await consumer.stop()
      expect(consumer.stats()).toMatchObject({ handled: 30, duplicates: 0, deadLetters: 0 })
      expect(await store.query(sql`select count(*)::int as n from paid`)).toEqual([{ n: 30 }])
      await relay.stop()
      await locks.close()
    } finally {
      await close()
    }
  })

  it('prepares no statement, even if the process id that PgBouncer invents looks real', async () => {
    const database = await freshDatabase()
    const preparedThrough = async (connectionString: string, processID?: number): Promise<number> => {
      const pool = new pg.Pool({ connectionString, max: 1 })
      if (processID !== undefined) pool.on('connect', (client) => Object.assign(client, { processID }))
      const store = postgres(pool)
      const count = sql`select count(*)::int as n from pg_prepared_statements`
      try {
        await store.transaction((tx) => tx.query(count))
        return (await store.transaction((tx) => tx.query<{ n: number }>(count)))[0]?.n as number
      } finally {
        await pool.end()
      }
    }
    try {
      expect(await preparedThrough(database.url)).toBe(1)
      expect(await preparedThrough(`${proxy}${new URL(database.url).pathname}`, 1)).toBe(0)
    } finally {
      await database.drop()
    }
  })

  it('is detected by the doctor command', async () => {
    const database = await freshDatabase()
    const pool = new pg.Pool({ connectionString: `${proxy}${new URL(database.url).pathname}` })
    try {
      expect(judgeProxy(await readProxyFacts(pool))).toMatchObject({
        found: expect.stringContaining('with transaction pooling'),
      })
    } finally {
      await pool.end()
      await database.drop()
    }
  })

  it('rejects two-phase commit and explains the remedy', async () => {
    const { connect, close } = await open()
    try {
      const log = connect()
      await migrate(log, migrations)
      const twoPhase = twoPhaseOn(log, { participants: { pooled: connect() } })
      await expect(twoPhase.check()).rejects.toMatchObject({
        code: 'TWO_PHASE_SETUP',
        message: expect.stringMatching(/"pooled".*pools by transaction.*connect to the server itself/),
      })
    } finally {
      await close()
    }
  })
})
