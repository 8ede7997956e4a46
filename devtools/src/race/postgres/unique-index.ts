import type { RaceDatabase } from '../race.ts'

/**
 * The name of the temporary index for the remedy "unique constraint". The name is fixed, so that the next
 * search can find and drop the index after a crash.
 */
const INDEX = 'holdfast_race_unique'

export interface UniqueKey {
  readonly table: string
  /** Columns, or expressions such as `lower(email)`. */
  readonly columns: readonly string[]
  /** The condition of a partial index. */
  readonly where?: string
}

export async function createIndex(db: RaceDatabase, key: UniqueKey): Promise<void> {
  await db.query(`create unique index if not exists ${INDEX} on ${key.table} ${keyText(key)}`)
}

export function keyText({ columns, where }: UniqueKey): string {
  return `(${columns.join(', ')})${where === undefined ? '' : ` where ${where}`}`
}

export async function dropIndex(db: RaceDatabase): Promise<void> {
  const { rows } = await db.query(
    `select format('drop index %I.%I', n.nspname, c.relname) as text
     from pg_class c join pg_namespace n on n.oid = c.relnamespace where c.relkind = 'i' and c.relname = $1`,
    [INDEX],
  )
  for (const { text } of rows) await db.query(text)
}
