import { PrismaPg } from '@prisma/adapter-pg'
import { holdfast } from 'holdfast/prisma'
import pg from 'pg'
import { config } from './config.js'
import { PrismaClient } from './generated/client.js'

const pool = new pg.Pool({ connectionString: config.DATABASE_URL, connectionTimeoutMillis: 10_000 })
export const prisma = new PrismaClient({ adapter: new PrismaPg(pool) })
export const hf = holdfast(prisma, { pool })

export async function disconnect() {
  await hf.close()
  await prisma.$disconnect()
  await pool.end()
}
