import { execFileSync } from 'node:child_process'
import { chownSync, statSync } from 'node:fs'
import { join } from 'node:path'
import pg from 'pg'
import { startPostgres } from '../postgres-server.ts'

/**
 * Starts a PostgreSQL server with a self-signed certificate for `names`, such as `IP:127.0.0.1`. Clients can present
 * the same certificate. Needs `openssl`. The caller must stop the server.
 */
export async function startTlsPostgres(names: string) {
  const server = await startPostgres()
  const client = new pg.Client(server.url)
  await client.connect()
  const folder: string = (await client.query('show data_directory')).rows[0].data_directory
  const [certificateFile, keyFile] = [join(folder, 'server.crt'), join(folder, 'server.key')]
  const request = `req -x509 -newkey rsa:2048 -nodes -subj /CN=holdfast -addext subjectAltName=${names}`
  execFileSync('openssl', [...request.split(' '), '-out', certificateFile, '-keyout', keyFile], {
    stdio: 'pipe',
  })
  const { uid, gid } = statSync(folder)
  for (const file of [certificateFile, keyFile]) chownSync(file, uid, gid)
  await client.query('alter system set ssl = on')
  await client.query("alter system set ssl_ca_file = 'server.crt'")
  await client.end()
  await server.shutDown()
  await server.start()
  return Object.assign(server, { certificateFile, keyFile })
}
