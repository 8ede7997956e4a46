import { drizzle } from 'drizzle-orm/node-postgres'
import { holdfast } from 'holdfast/drizzle'
import pg from 'pg'
import { config } from './config.js'

const pool = new pg.Pool({ connectionString: config.DATABASE_URL, connectionTimeoutMillis: 10_000 })
export const db = drizzle(pool)
export const hf = holdfast(db)

export async function disconnect() {
  await hf.close()
  await pool.end()
}
