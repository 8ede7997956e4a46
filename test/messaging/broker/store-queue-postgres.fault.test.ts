import pg from 'pg'
import { afterAll } from 'vitest'
import { startPostgres } from '#support/postgres-server'
import { describeBrokerContract } from '../../contracts/broker.ts'
import { setUpOn } from './set-up.ts'
import { migrateQueue } from './store-queue-stores.ts'

/** The suite crashes its server, so it cannot use the shared server. */
const server = startPostgres()
let databases = 0
afterAll(async () => (await server).stop())

describeBrokerContract(
  'store queue on PostgreSQL',
  async () => {
    const url = await createDatabase()
    await migrateQueue(url)
    return setUpOn(url, {
      kill: async () => (await server).crash(),
      start: async () => (await server).start(),
    })()
  },
  { restarts: 2, marksRedeliveries: false },
)

async function createDatabase(): Promise<string> {
  const url = new URL((await server).url)
  const client = new pg.Client({ connectionString: url.href })
  await client.connect()
  const name = `queue_${++databases}`
  await client.query(`create database ${name} template template0`)
  await client.end()
  url.pathname = `/${name}`
  return url.href
}
