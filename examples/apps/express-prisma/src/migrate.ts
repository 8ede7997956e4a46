import { readdirSync, readFileSync } from 'node:fs'
import { migrate, tablesFor } from 'holdfast/tables'
import { disconnect, store } from './database.js'

// If you use Prisma Migrate, delete this transaction and run `prisma migrate deploy` before this script.
await store.transaction(async (tx) => {
  await tx.execute('create table if not exists migrations (name text primary key)')
  for (const name of readdirSync('prisma/migrations')
    .filter((name) => /^\d/.test(name))
    .sort()) {
    const inserted = await tx.execute('insert into migrations values ($1) on conflict do nothing', [name])
    if (inserted === 1) await tx.client.query(readFileSync(`prisma/migrations/${name}/migration.sql`, 'utf8'))
  }
})

await store.execute('create schema if not exists holdfast')
await migrate(store, tablesFor(['outbox', 'inbox', 'queue']))
await disconnect()
