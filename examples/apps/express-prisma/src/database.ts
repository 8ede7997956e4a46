import { PrismaPg } from '@prisma/adapter-pg'
import { postgres } from 'holdfast/postgres'
import pg from 'pg'
import { config } from './config.js'
import { PrismaClient } from './generated/client.js'

const pool = new pg.Pool({ connectionString: config.DATABASE_URL, connectionTimeoutMillis: 10_000 })
export const prisma = new PrismaClient({
  adapter: new PrismaPg(pool),
  transactionOptions: { maxWait: 10_000, timeout: 30_000 }, // a handler may take 30 seconds
})
// Prisma Migrate expects only its own tables in its schema.
export const store = postgres(pool, { schema: 'holdfast' })

export async function disconnect() {
  await prisma.$disconnect()
  await store.close()
  await pool.end()
}
