import pg from 'pg'
import { expect, it, onTestFinished } from 'vitest'
import { freshDatabase } from '#support/postgres'
import { PgProxy } from '../../src/hunt/proxy/proxy.ts'

it('routes a connection to the new database clone if the clone is replaced while the connection opens', async () => {
  await using first = await freshDatabase()
  await using second = await freshDatabase()
  const [url, next] = [new URL(first.url), new URL(second.url).pathname.slice(1)]
  let database = url.pathname.slice(1)
  const proxy = new PgProxy(
    {
      connects: async () => {
        database = next
      },
      handle: async (session, group) => session.reply(await group.run()),
    },
    { of: async (address) => ({ ...address, database }), confine: async () => undefined },
    () => {},
  )
  onTestFinished(() => proxy.close())
  url.port = String(await proxy.route({ host: url.hostname, port: Number(url.port) }))
  const client = new pg.Client(url.href)
  await client.connect()
  const { rows } = await client.query('select current_database() as name').finally(() => client.end())
  expect(rows).toEqual([{ name: next }])
})
