/**
 * Makes SQLite generate very high rowids. The explorer can then distinguish ids from other numbers, and learn
 * where the application copies them.
 *
 * SQLite uses the largest rowid plus one, so a placeholder row with a high rowid is inserted before a
 * statement and deleted after it. All three statements run in one savepoint. No other statement sees the
 * placeholder, and a crash cannot leave it in the file.
 */

import { quoteName } from '../../core/quote-name.ts'
import { inTransaction, type SqliteDatabaseLike } from '../../store/sqlite/sqlite-client.ts'
import { SHIFTED_MIN } from '../id-places.ts'
import { maskLiterals } from '../sql-text.ts'

/** The distance between the rowid ranges of two tables. */
const SPACE = 1_000_000
const WRITES = /(^|;)\s*(with\b[\s\S]*\b)?(insert|replace|update|delete)\b/i
const CONTROLS_TRANSACTION = /(^|;)\s*(begin|commit|end|rollback|savepoint|release)\b/i
const TARGET = /\binto\b\s*(?:\W?main\W?\.)?(?:["`[]([^"`\]]+)|([^\s(]+))/gi

interface Placeholder {
  readonly table: string
  readonly rowid: number
}

/**
 * Runs a statement so that its new rows get very high rowids. `text` is the SQL, and `perform` executes it. A
 * table keeps its usual rowids if it rejects the placeholder row.
 */
export function withShiftedRowids(db: SqliteDatabaseLike, text: string, perform: () => unknown): unknown {
  const bare = maskLiterals(text)
  const placeholders = WRITES.test(bare) && !CONTROLS_TRANSACTION.test(bare) ? placeholdersFor(db, bare) : []
  if (placeholders.length === 0) return perform()
  db.exec('savepoint holdfast_shift')
  const inserted = placeholders.filter((placeholder) => tryInsert(db, placeholder))
  try {
    return perform()
  } finally {
    // The savepoint no longer exists if ON CONFLICT ROLLBACK has ended the transaction.
    if (inTransaction(db)) deletePlaceholders(db, inserted)
  }
}

/**
 * Chooses the tables that need a placeholder row. These are the INSERT targets of the statement and of all
 * triggers, unless their rowids are already high.
 */
function placeholdersFor(db: SqliteDatabaseLike, text: string): Placeholder[] {
  const triggers = all(db, `select sql from main.sqlite_master where type = 'trigger'`)
  const targets = [text, ...triggers.map(({ sql }) => String(sql))].flatMap((sql) =>
    [...sql.matchAll(TARGET)].map(([, inQuotes, bare]) => (inQuotes ?? bare)?.toLowerCase()),
  )
  return all(
    db,
    `select name from pragma_table_list where schema = 'main' and type = 'table' and not wr order by name`,
  )
    .map(({ name }, at) => ({ table: String(name), rowid: SHIFTED_MIN + at * SPACE }))
    .filter(({ table }) => targets.includes(table.toLowerCase()))
    .filter(
      ({ table }) =>
        all(db, `select 1 from main.${quoteName(table)} where _rowid_ >= ${SHIFTED_MIN} limit 1`).length ===
        0,
    )
}

function tryInsert(db: SqliteDatabaseLike, { table, rowid }: Placeholder): boolean {
  try {
    const columns = all(
      db,
      `select name, type from pragma_table_info(?, 'main') where "notnull" or pk`,
      table,
    )
    const names = ['_rowid_', ...columns.map(({ name }) => quoteName(String(name)))]
    const values = [
      rowid,
      ...columns.map(({ type }) => (/^blob$/i.test(String(type)) ? `cast(${rowid} as blob)` : rowid)),
    ]
    runWithoutSideEffects(
      db,
      table,
      `insert or abort into main.${quoteName(table)} (${names.join()}) values (${values.join()})`,
    )
    return true
  } catch {
    return false
  }
}

function deletePlaceholders(db: SqliteDatabaseLike, inserted: readonly Placeholder[]): void {
  try {
    for (const { table, rowid } of inserted)
      runWithoutSideEffects(db, table, `delete from main.${quoteName(table)} where _rowid_ = ${rowid}`)
    db.exec('release holdfast_shift')
  } catch (error) {
    db.exec('rollback')
    throw error
  }
}

/**
 * Runs `text` with the table's triggers, checks and foreign keys disabled. Preserves `last_insert_rowid()`
 * and `changes()`.
 */
function runWithoutSideEffects(db: SqliteDatabaseLike, table: string, text: string): void {
  const [last] = all(db, 'select cast(last_insert_rowid() as text) as id, changes() as changes')
  const triggers = all(
    db,
    `select name, sql from main.sqlite_master where type = 'trigger' and tbl_name = ? collate nocase`,
    table,
  )
  const pragmas = ['ignore_check_constraints', 'defer_foreign_keys'].filter(
    (name) => Number(all(db, `pragma ${name}`)[0]?.[name]) === 0,
  )
  for (const { name } of triggers) db.exec(`drop trigger main.${quoteName(String(name))}`)
  for (const name of pragmas) db.exec(`pragma ${name} = on`)
  try {
    db.exec(text)
  } finally {
    for (const name of pragmas) db.exec(`pragma ${name} = off`)
    for (const { sql } of triggers) db.exec(String(sql))
    // Only a write can restore `last_insert_rowid()` and `changes()`, so write to a temporary table.
    db.exec(`create temp table if not exists holdfast_last (id integer primary key);
      replace into holdfast_last values (${last?.id});
      with recursive copies (id) as (select ${last?.id} union all select id from copies limit ${last?.changes})
      replace into holdfast_last select id from copies`)
  }
}

function all(db: SqliteDatabaseLike, text: string, ...values: unknown[]): Record<string, unknown>[] {
  return db.prepare(text).all(...values) as Record<string, unknown>[]
}
