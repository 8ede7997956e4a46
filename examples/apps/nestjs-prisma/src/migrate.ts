import { readdirSync, readFileSync } from 'node:fs'
import { holdfast } from 'holdfast/pg'
import pg from 'pg'
import { config } from './config'

async function main() {
  const pool = new pg.Pool({ connectionString: config.DATABASE_URL })
  const hf = holdfast(pool)
  // If you use Prisma Migrate, delete this transaction and run `prisma migrate deploy` before this script.
  await hf.transaction(async (tx) => {
    await tx.query('create table if not exists migrations (name text primary key)')
    for (const name of readdirSync('prisma/migrations')
      .filter((name) => /^\d/.test(name))
      .sort()) {
      const { rowCount } = await tx.query('insert into migrations values ($1) on conflict do nothing', [name])
      if (rowCount === 1) await tx.query(readFileSync(`prisma/migrations/${name}/migration.sql`, 'utf8'))
    }
  })
  await hf.migrate()
  await pool.end()
}

void main()
