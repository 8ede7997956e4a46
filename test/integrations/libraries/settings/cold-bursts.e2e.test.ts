/**
 * New instances of an application send their first transactions through PgBouncer. It has a single server connection,
 * so a transaction that waits for a second one never gets it.
 * @module-tag slow
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { afterAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import type { Foreign } from '#support/foreign'
import { pgbouncerServer } from '#support/pgbouncer'
import { startPostgres } from '#support/postgres-server'
import { describeWith } from '#support/servers'
import { type Library, loader, poolOf } from '../libraries.ts'
import {
  type Connected,
  connect,
  createTables,
  hasServer,
  mustSharePool,
  needsPool,
  setups,
} from '../setups.ts'

const INSTANCES = [0, 1]
const server = await startPostgres()
afterAll(() => server.stop())
let databases = 0

/** Kysely and Prisma 7 usually share their pool with Holdfast, but can also have their own. */
const cases = setups.filter(hasServer).flatMap((setup) =>
  ['usual', ...(['kysely', 'prisma'].includes(setup.name) ? ['second'] : [])].map((pool) => ({
    ...setup,
    pool,
  })),
)

/** A `transaction` option that joins the application's open transaction, as nestjs-cls does. */
const current = new AsyncLocalStorage<Foreign>()
const joining = (db: Library) => ({
  transaction: async (work: Foreign) =>
    current.getStore() ? work(current.getStore()) : db.transaction(work),
})

describeWith(
  await pgbouncerServer('transaction', server.url, { default_pool_size: 1 }),
  'PgBouncer',
  (proxy) => {
    describe.each(cases)('$version $name on $driver with the $pool pool', (setup) => {
      /** Creates an empty database with all tables, and returns its connection string at the pooler. */
      async function freshTables(): Promise<string> {
        const name = `burst_${++databases}`
        const admin = poolOf({ load: loader('root'), at: server.url, max: 1 })
        await admin.query(`create database ${name}`).finally(() => admin.end())
        await using owner = await connect(
          setup,
          Object.assign(new URL(server.url), { pathname: name }).href,
          2,
        )
        await createTables(owner)
        return `${proxy}/${name}`
      }

      async function start(at: string, options = (_: Library) => ({}), poolAt = at): Promise<Connected> {
        const pool = poolOf({ load: loader(setup.version), at: poolAt, max: 4 })
        const own = setup.pool === 'second' || poolAt !== at ? { pool } : {}
        // This PgBouncer does not keep prepared statements.
        const settings = setup.driver === 'postgres.js' ? { prepare: false } : undefined
        const on = await connect({ ...setup, settings }, at, 4, (db) => ({ ...own, ...options(db) }))
        onTestFinished(() => on[Symbol.asyncDispose]().then(() => pool.end()))
        return on
      }

      it('commits the first transactions, and the first ones after the server has restarted', async () => {
        const at = await freshTables()
        const instances = await Promise.all(INSTANCES.map(() => start(at)))
        let calls = 0
        const save = (on: Connected) => on.hf.transaction((tx) => on.mark(tx, `order ${++calls}`))
        await Promise.all(instances.map(save))
        await server.shutDown()
        await server.start()
        // Several at once, so that each library opens connections that Holdfast has not seen yet.
        await Promise.all(instances.flatMap((on) => [save(on), save(on), save(on)]))
        expect(await instances[0]?.marks()).toHaveLength(4 * INSTANCES.length)
        expect(calls).toBe(4 * INSTANCES.length)
      })

      it('commits the first transactions if they join those of the application', async () => {
        const at = await freshTables()
        const instances = await Promise.all(INSTANCES.map(() => start(at, joining)))
        const save = ({ db, hf, mark }: Connected, n: number) =>
          db.transaction((outer) =>
            current.run(outer, async () => {
              await hf.transaction((tx) => mark(tx, 'order'))
              await hf.once(
                { scope: 'test', idempotencyKey: `payment ${n}` },
                async (tx) => void (await mark(tx, 'payment')),
              )
            }),
          )
        await Promise.all(instances.map(save))
        expect(await instances[0]?.marks()).toHaveLength(2 * INSTANCES.length)
      })

      if (needsPool(setup) && !mustSharePool(setup))
        it('rejects a pool of another database before the callback runs, also in a joined transaction', async () => {
          const [at, elsewhere] = [await freshTables(), await freshTables()]
          const { db, hf } = await start(at, joining, elsewhere)
          const work = vi.fn()
          const error = /connected to another database/
          await expect(hf.transaction(work)).rejects.toThrow(error)
          await expect(
            db.transaction((outer) => current.run(outer, () => hf.transaction(work))),
          ).rejects.toThrow(error)
          expect(work).not.toHaveBeenCalled()
        })
    })
  },
)
