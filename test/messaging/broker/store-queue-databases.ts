import { tempFolder } from '#support/files'
import { freshDatabase } from '#support/postgres'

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
