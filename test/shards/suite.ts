/** The tests that plain servers and Citus must both pass. */
import { expect, it } from 'vitest'
import { until } from '#support/wait'
import { expectOnce, placeOrders, query, range } from './client.ts'
import { CUSTOMERS, type Library, type Shop } from './shop.ts'

export interface Cluster {
  /** Returns the shop, as a new process would open it. */
  connect(library: Library): Shop
  readonly table: string
  /** The connection strings that together show all rows of the table. */
  readonly readFrom: readonly string[]
  readonly servers: readonly string[]
}

/** Kills a server process. PostgreSQL then ends all sessions, and recovers from its WAL. */
export async function crash(url: string): Promise<void> {
  const kill = `do $$ begin execute format('copy (select where false) to program ''kill -9 %s''', pg_backend_pid()); end $$`
  await expect(query(url, kill)).rejects.toThrow(/terminated|ECONNRESET/)
  await until(() => query(url, 'select 1'), { intervalMs: 200 })
}

export function testShop(startCluster: () => Promise<Cluster>): void {
  it.each(['pg', 'kysely'] as const)(
    'applies each effect once while every server crashes in turn, on %s',
    async (library) => {
      const { connect, table, readFrom, servers } = await startCluster()
      const [web, background] = [connect(library), connect(library)]
      await web.migrate()
      const worker = background.worker({ ttlMs: 5_000 })
      await worker.start()
      for (const [i, server] of servers.entries()) {
        const placed = range(i * 40, i * 40 + 40).map((id) => placeOrders(web, [id]))
        await Promise.all([...placed, Promise.race(placed).then(() => crash(server))])
      }
      await until(() => worker.drain())
      await expectOnce(readFrom, table, range(0, servers.length * 40))
      const used = await Promise.all(
        range(0, CUSTOMERS).map(async (customer) => (await web.of(customer)).name),
      )
      expect(new Set(used)).toEqual(new Set(Object.keys(worker.health().parts)))
      await background.close()
    },
  )
}
