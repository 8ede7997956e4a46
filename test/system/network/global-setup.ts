import { execFileSync } from 'node:child_process'
import { startPostgres } from '#support/postgres-server'
import { assertIsolated } from './link.ts'

export default async function setup(): Promise<() => Promise<void>> {
  assertIsolated()
  execFileSync('ip', ['link', 'set', 'lo', 'up'])
  // The cases share this server, which also keeps the sessions of all forgotten connections.
  const server = await startPostgres({ max_connections: '1000' })
  process.env.HOLDFAST_TEST_POSTGRES_URL = server.url
  return server.stop
}
