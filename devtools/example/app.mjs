// A bank with a race. Its test passes. Fix `withdraw`, and run `npx holdfast hunt --example` again.
import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'
import pg from 'pg'

export const pool = new pg.Pool()

async function withdraw(id, amount) {
  const { rows } = await pool.query('select balance from account where id = $1', [id])
  await pool.query('update account set balance = $2 where id = $1', [id, rows[0].balance - amount])
}

export const server = createServer(async (request, response) => {
  try {
    const { account, amount } = await json(request)
    await withdraw(account, amount)
    response.writeHead(204).end()
  } catch (error) {
    response.writeHead(500).end(error.message)
  }
})
