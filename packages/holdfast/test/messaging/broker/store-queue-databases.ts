import { tempFolder } from '../../../../../test/support/files.ts'
import { freshDatabase } from '../../../../../test/support/postgres.ts'

/** Each function creates an empty database for one test. */
export const queueDatabases = {
  SQLite: async () => {
    const folder = tempFolder('queue')
    return { url: `sqlite:${folder.file('queue.db')}`, remove: async () => folder.remove() }
  },
  PostgreSQL: async () => {
    const database = await freshDatabase('all tables')
    return { url: database.url, remove: () => database.drop() }
  },
}
