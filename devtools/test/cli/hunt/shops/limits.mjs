// Cases that hunt cannot easily control from outside the process: in-memory sessions, a payment service, random
// values and a poller. PAY_URL is a stub that counts its calls. POLL_MS starts the poller. ONLY selects one route.
import { createHash, randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import pg from 'pg'

const { DATABASE_URL, ONLY, PAY_URL, POLL_MS } = process.env
const [pool, sessions] = [new pg.Pool({ connectionString: DATABASE_URL }), new Set()]
async function add(table, lock, note = () => '') {
  const db = await pool.connect()
  await db.query('begin')
  const {
    rows: [{ n }],
  } = await db.query(`select n from ${table} where id = $1 ${lock}`, [1])
  await db.query(`update ${table} set n = $2, note = $3 where id = $1`, [1, n + 1, await note()])
  await db.query('commit')
  db.release()
}
const signed = () =>
  createHash('sha256')
    .update(String(Math.floor(Date.now() / 1000)))
    .digest('hex')
const routes = {
  login: (token = randomUUID()) => sessions.add(token) && { token },
  racy_memory_session: (token) => (sessions.has(token) ? add('racy_memory_session', '') : 401),
  racy_payment: () =>
    add('racy_payment', '', () =>
      fetch(PAY_URL).then(
        (r) => r.text(),
        () => '',
      ),
    ),
  safe_signed_second: async () => {
    await add('safe_signed_second', 'for update', signed)
    return { signed: signed() }
  },
  safe_coin_toss: () =>
    add('safe_coin_toss', 'for update', () => (Math.random() < 0.8 ? 'control' : 'variant')),
  safe_plain: () => add('safe_plain', 'for update'),
}
for (const table of [...Object.keys(routes), 'beat'])
  await pool.query(
    `create table if not exists ${table} (id int primary key, n int, note text); insert into ${table} values (1, 0) on conflict do nothing`,
  )
if (POLL_MS) setInterval(() => pool.query('update beat set n = n + 1'), POLL_MS).unref()
const server = createServer(async ({ url, headers }, response) => {
  const result = await routes[url.slice(1)](headers.authorization)
  response
    .writeHead(result === 401 ? 401 : 200, { 'content-type': 'application/json' })
    .end(JSON.stringify(result ?? {}))
}).listen(0, '127.0.0.1')
await once(server, 'listening')
const headers = {}
for (const name of ONLY ? [ONLY] : Object.keys(routes)) {
  const { token } = await (
    await fetch(`http://127.0.0.1:${server.address().port}/${name}`, { method: 'POST', headers })
  ).json()
  headers.authorization ??= token
}
process.exit()
