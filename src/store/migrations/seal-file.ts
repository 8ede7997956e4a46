/**
 * Seals an SQLite file before it is imported into PostgreSQL. Triggers then reject every write, whichever process or language
 * sends it. They also cover the application's tables, because a row that a forgotten process wrote there would be lost.
 */

import { MOVED_MESSAGE } from '../sql/sealed.ts'
import { literal, sql } from '../sql/sql.ts'
import type { Store, Transaction } from '../store.ts'

/** The database to which a file moves. */
export interface ImportTarget {
  /** Identifies the target database, however its connection string is spelled. */
  readonly id: string
  /** Names the target in messages. It has no password. */
  readonly label: string
}

const SUBJECT = 'import-target'
const TRIGGER_PREFIX = 'holdfast_moved_'

export async function sealFile(tx: Transaction, target: ImportTarget): Promise<void> {
  const { dialect, table } = tx.store
  await tx.execute(
    sql`insert into ${table('placement')} (subject, value) values (${SUBJECT}, ${JSON.stringify(target)})`,
  )
  const message = literal(`${MOVED_MESSAGE} (${target.label}); use the new connection string`)
  for (const { name, type } of await listFileTables(tx)) {
    if (type === 'virtual') continue // SQLite allows no triggers there
    for (const write of ['insert', 'update', 'delete'])
      await tx.execute(`
        create trigger ${dialect.quoteName(`${TRIGGER_PREFIX}${write}_${name}`)}
        before ${write} on ${dialect.quoteName(name)}
        begin select raise(abort, ${message}); end`)
  }
}

export async function unsealFile(tx: Transaction): Promise<void> {
  const { dialect, table } = tx.store
  const triggers = await tx.query<{ name: string }>(
    sql`select name from sqlite_master where type = 'trigger' and name glob ${`${TRIGGER_PREFIX}*`}`,
  )
  for (const { name } of triggers) await tx.execute(`drop trigger ${dialect.quoteName(name)}`)
  await tx.execute(sql`delete from ${table('placement')} where subject = ${SUBJECT}`)
}

/**
 * Returns the database into which a sealed SQLite file is being imported. The import copies this row too, so
 * finding it in PostgreSQL proves that the import has committed.
 */
export async function readImportTarget(tx: Transaction): Promise<ImportTarget | undefined> {
  const [row] = await tx.query<{ value: string }>(
    sql`select value from ${tx.store.table('placement')} where subject = ${SUBJECT}`,
  )
  return row && JSON.parse(row.value)
}

/** Returns undefined unless the store is a sealed file. Also works on a file without Holdfast's tables. */
export async function readFileSeal(store: Store): Promise<ImportTarget | undefined> {
  if (store.dialect.name !== 'sqlite') return undefined
  const tables = await store.read(
    sql`select 1 from sqlite_master where name = ${store.tableName('placement')}`,
  )
  return tables.length === 0 ? undefined : store.transaction(readImportTarget, { readOnly: true })
}

/** Lists the tables of Holdfast and of the application, without SQLite's own. */
export function listFileTables(tx: Transaction): Promise<{ name: string; type: 'table' | 'virtual' }[]> {
  return tx.query(`
    select name, type
    from pragma_table_list
    where schema = 'main'
      and type in ('table', 'virtual')
      and name not glob 'sqlite_*'
    order by name`)
}
