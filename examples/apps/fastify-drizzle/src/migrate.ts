import { migrate as migrateDrizzle } from 'drizzle-orm/node-postgres/migrator'
import { migrate, tablesFor } from 'holdfast/tables'
import { db, disconnect, store } from './database.js'

await migrateDrizzle(db, { migrationsFolder: 'migrations' })
await migrate(store, tablesFor(['outbox', 'inbox', 'queue']))
await disconnect()
