import { silentLog } from 'holdfast'
import { createLocks } from 'holdfast/lock'
import { holdfast } from 'holdfast/pg'
import pg from 'pg'
import { onTestFinished } from 'vitest'
import { openAccount } from '../lock/account.ts'

export type Db = Pick<pg.PoolClient, 'query'>

/** Opens the account through the application's own pool of `pg`. */
export async function openOnPool() {
  const account = await openAccount()
  const pool = new pg.Pool({ connectionString: account.url })
  const hf = holdfast(pool, { log: silentLog })
  const locks = createLocks(hf)
  onTestFinished(async () => {
    await locks.close()
    await hf.close()
    await pool.end()
  })
  return { ...account, pool, hf, locks }
}

export const read = async (db: Db): Promise<number> =>
  (await db.query('select balance from account')).rows[0].balance
export const write = (db: Db, balance: number) => db.query('update account set balance = $1', [balance])
export const debit = async (db: Db) => write(db, (await read(db)) - 1)
