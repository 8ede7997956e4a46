import { drizzle } from 'drizzle-orm/node-postgres'
import { postgres } from 'holdfast/postgres'
import pg from 'pg'
import { config } from './config.js'

const pool = new pg.Pool({ connectionString: config.DATABASE_URL, connectionTimeoutMillis: 10_000 })
export const db = drizzle(pool)
export const store = postgres(pool)

export async function disconnect() {
  await store.close()
  await pool.end()
}
