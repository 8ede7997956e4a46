import { readFileSync } from 'node:fs'
import { holdfast } from 'holdfast/pg'
import pg from 'pg'
import { afterAll, expect, it, onTestFinished } from 'vitest'
import { startTlsPostgres } from '#support/database/tls-postgres'
import { until } from '#support/wait'

const server = await startTlsPostgres('IP:127.0.0.1')
afterAll(server.stop)
const certificate = readFileSync(server.certificateFile)

it.for([
  ['a certificate for an IP address', { ca: certificate }],
  ['a client certificate', { ca: certificate, cert: certificate, key: readFileSync(server.keyFile) }],
] as const)('cancels the statement of an aborted transaction, with %s', async ([title, ssl]) => {
  const pool = new pg.Pool({ connectionString: server.url, ssl })
  onTestFinished(() => pool.end())
  const hf = holdfast(pool)
  await hf.migrate()
  const statement = `select pg_sleep(600), '${title}'`
  const running = async () =>
    (await pool.query("select from pg_stat_activity where state = 'active' and query = $1", [statement]))
      .rowCount
  const controller = new AbortController()
  const aborted = hf.transaction((tx) => tx.query(statement), { signal: controller.signal })
  await until(running)
  controller.abort(new Error('stop'))
  await expect(aborted).rejects.toThrow('stop')
  await expect.poll(running).toBe(0)
})

it('says why it does not trust a certificate', async () => {
  const pool = new pg.Pool({ connectionString: server.url, ssl: true })
  onTestFinished(() => pool.end())
  await expect(holdfast(pool).migrate()).rejects.toThrow(/could not be reached.*self-signed certificate/)
})
