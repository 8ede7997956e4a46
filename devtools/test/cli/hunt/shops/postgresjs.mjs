// A shop on postgres.js. It pipelines statements, uses two connections in one request, and writes on a timer.
import { createServer } from 'node:http'
import postgres from 'postgres'

const { FIXED, DATABASE_URL, PORT } = process.env
const sql = postgres(DATABASE_URL)
const lock = () => (FIXED ? sql`for update` : sql``)
let mutex = Promise.resolve()
setInterval(() => sql`update heartbeat set beats = beats + 1`.execute(), 500)

const routes = {
  withdraw: () =>
    sql.begin(async (tx) => {
      const [{ balance }] = await tx`select balance from account where id = ${1} ${lock()}`
      await tx`update account set balance = ${balance - 30} where id = ${1}`
      return tx`insert into ledger (reference, amount, at) values (${crypto.randomUUID()}, 30, ${new Date()}) returning *`
    }),
  signup: (email = 'ada@example.com') =>
    sql.begin(async (tx) => {
      if (FIXED) await tx`select pg_advisory_xact_lock(7)`
      const known = await tx`select id from member where email = ${email}`
      return known.length > 0 ? known : tx`insert into member (email) values (${email}) returning id`
    }),
  reserve: () => {
    mutex = mutex
      .catch(() => {})
      .then(async () => {
        const [{ units }] = await sql`select units from stock where id = ${1}`
        await sql`update stock set units = ${FIXED ? sql`units - 1` : units - 1} where id = ${1}`
      })
    return mutex
  },
  transfer: (source, target) =>
    sql.begin((tx) =>
      (FIXED ? [source, target].sort() : [source, target]).map(
        (id) => tx`update wallet set coins = coins + ${id === target ? 5 : -5} where id = ${id}`,
      ),
    ),
  async view() {
    await Promise.all([sql`select id from page where id = ${1}`, sql`select count(id) from page`])
    return sql.begin(async (tx) => {
      const [{ views }] = await tx`select views from page where id = ${1} for update`
      return tx`update page set views = ${views + 1} where id = ${1} returning views, now()`
    })
  },
}
createServer(async (request, response) => {
  const [, name, ...rest] = request.url.split('/')
  const [status, body] = await routes[name](...rest).then(
    (value) => [200, value ?? {}],
    (error) => [500, error.code],
  )
  response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body))
}).listen(PORT, '127.0.0.1')
