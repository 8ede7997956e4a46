/** Lost update, with pg: two tasks read the same balance, and the second write overwrites the first. */
import { defineRace } from 'holdfast-devtools'
import pg from 'pg'

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL })

async function withdraw(amount: number, read: string): Promise<void> {
  const client = await pool.connect()
  try {
    await client.query('begin')
    const { rows } = await client.query(read)
    await client.query(`update account set balance = $1 where id = 'a'`, [rows[0].balance - amount])
    await client.query('commit')
  } catch (error) {
    await client.query('rollback')
    throw error
  } finally {
    client.release()
  }
}

function withdrawals(name: string, read: string) {
  return defineRace(name, {
    store: pool,
    setup: (db) =>
      db.query(`create table if not exists account (id text primary key, balance int not null);
                delete from account; insert into account values ('a', 100)`),
    tasks: { alice: () => withdraw(30, read), bob: () => withdraw(50, read) },
  })
}

const READ = `select balance from account where id = 'a'`

export default [
  withdrawals('two withdrawals', READ),
  // FOR NO KEY UPDATE locks the row from the read until the commit.
  withdrawals('two withdrawals, repaired', `${READ} for no key update`),
]
