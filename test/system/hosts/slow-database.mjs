/** Runs a long statement on Bun, Deno or workerd, while another transaction waits for the only connection. */
import { holdfast } from 'holdfast/pg'
import pg from 'pg'

async function respond(connectionString) {
  const pool = new pg.Pool({ connectionString, max: 1 })
  const hf = holdfast(pool)
  const run = (statement) => hf.transaction((tx) => tx.query(statement), { timeoutMs: 120_000 })
  await Promise.all([run('select pg_sleep(11)'), run('select 1')])
  await pool.end()
  return new Response('committed')
}

const address = { hostname: '127.0.0.1', port: Number(process.env.PORT) }
const fetch = (_request, env) => respond(env?.DATABASE_URL ?? process.env.DATABASE_URL)
globalThis.Deno?.serve(address, fetch)

// Bun and workerd both serve the default export.
export default globalThis.Bun ? { ...address, idleTimeout: 0, fetch } : { fetch }
