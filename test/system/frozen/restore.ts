import { readdirSync, readFileSync } from 'node:fs'
import { onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import { freshPool } from '#support/postgres'
import { openSqlite } from '#support/sqlite'

/** The stores of each release. A name with a commit is a variant that has the same schema version. */
export const dumps = readdirSync(new URL('dumps', import.meta.url))

/**
 * Returns the URL of a new database with the contents of the dump. The ids of prepared branches are unique in the
 * whole server, so only one test file may restore them.
 */
export async function restore(dump: string, { hasBranches = true, from = 'dumps' } = {}): Promise<string> {
  const text = readFileSync(new URL(`${from}/${dump}`, import.meta.url), 'utf8')
  if (dump.endsWith('.postgres.sql')) {
    const database = await freshPool()
    onTestFinished(() => database.drop())
    await database.pool.query(hasBranches ? text : text.replaceAll(/^PREPARE TRANSACTION .*$/gm, 'ROLLBACK;'))
    return database.url
  }
  const folder = tempFolder('frozen')
  onTestFinished(() => folder.remove())
  const database = openSqlite(folder.file('db'))
  database.exec(text)
  database.close()
  return `sqlite:${folder.file('db')}`
}
