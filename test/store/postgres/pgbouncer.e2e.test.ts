/** Checks the documented behavior behind a transaction-pooling proxy. */

import pg from 'pg'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { pgbouncerServer } from '#support/pgbouncer'
import { freshDatabase } from '#support/postgres'
import { describeWith } from '#support/servers'
import { postgres } from '#support/store-engines'
import { judgeProxy, readProxyFacts } from '../../../src/maintenance/doctor/proxy.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'
import { describeBaseContract } from '../../contracts/base.ts'
import { describeStoreContract } from '../../contracts/store.ts'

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
})
