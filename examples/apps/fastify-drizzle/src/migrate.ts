import { migrate } from 'drizzle-orm/node-postgres/migrator'
import { db, disconnect, hf } from './database.js'
import { shows } from './schema.js'

await migrate(db, { migrationsFolder: 'migrations' })
await hf.migrate()
await db.insert(shows).values({ id: 'hamlet', seats: 10_000 }).onConflictDoNothing()
await disconnect()
