// Three requests that a crash leaves half done, and four harmless ones. FIXED=1 repairs the three.
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import pg from 'pg'

const { DATABASE_URL, FIXED } = process.env
const pool = new pg.Pool({ connectionString: DATABASE_URL })
await pool.query(`drop schema public cascade; create schema public;
  create table users (name text primary key, credits int default 0, likes int default 0);
  create table passwords (name text primary key references users, hash text);
  create table sessions (token text primary key); create table events (id text primary key);
  create table orders (id uuid primary key, state text); create table stock (reserved bool);
  create table log (id serial, line text, at timestamptz default now()); create table tags (tag text primary key);
  insert into stock values (false)`)

const did = async (db, sql, ...values) => (await db.query(sql, values)).rowCount > 0
async function transaction(work) {
  const db = await pool.connect()
  await db.query('begin')
  const result = await work(db)
  await db.query('commit')
  db.release()
  return result
}
const atomic = FIXED ? transaction : (work) => work(pool)

const routes = {
  signup: () =>
    atomic(async (db) => {
      if (!(await did(db, `insert into users values ('ada') on conflict do nothing`))) return false
      return did(db, `insert into passwords values ('ada', $1)`, randomUUID())
    }),
  // The event is marked as handled before its effect is committed.
  webhook: () =>
    atomic(async (db) => {
      if (!(await did(db, `insert into events values ('e1') on conflict do nothing`))) return true
      return did(db, 'update users set credits = credits + 10')
    }),
  // The first write uses the pool, and so escapes the transaction.
  orders: (_, id = randomUUID()) =>
    transaction(async (db) => {
      if (!(await did(FIXED ? db : pool, 'update stock set reserved = true where not reserved'))) return false
      return (await did(db, `insert into orders values ($1, 'new')`, id)) && id
    }),
  ship: (id) => did(pool, `update orders set state = 'shipped' where id = $1`, id),
  // Harmless: a session, a log line, a counter, and writes that the retry completes.
  async login(_, token = randomUUID()) {
    if (!(await did(pool, 'select from passwords'))) return false
    await did(pool, 'insert into sessions values ($1)', token)
    return (await did(pool, `insert into log (line) values ('login')`)) && token
  },
  archive: async () =>
    (await did(pool, `update orders set state = 'old' where state <> 'old'`)) &&
    did(pool, `insert into log (line) values ('archived')`),
  like: async () =>
    (await did(pool, `insert into tags values ('liked') on conflict do nothing`)) &&
    did(pool, 'update users set likes = likes + 1'),
  async tags() {
    for (const tag of 'ab') await did(pool, 'insert into tags values ($1) on conflict do nothing', tag)
    return true
  },
}
const server = createServer(async ({ url }, response) => {
  const [name, id] = url.slice(1).split('?')
  const result = await routes[name](id)
  response.writeHead(result ? 200 : 409).end(String(result))
}).listen(0, '127.0.0.1')
await once(server, 'listening')

const post = async (path, headers) =>
  (await fetch(`http://127.0.0.1:${server.address().port}/${path}`, { method: 'POST', headers })).text()
await post('signup')
const cookie = await post('login')
await post('webhook', { 'x-signature': 's' })
const order = await post('orders', { cookie })
// Proxies add x-request-id to every request. It must not count as an idempotency key here, because no route stores
// it.
for (const path of [`ship?${order}`, 'archive', 'like', 'tags'])
  await post(path, { cookie, 'x-request-id': path })
process.exit()
