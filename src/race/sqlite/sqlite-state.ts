/** Restores SQLite rows between runs if a race has no `setup`. The saved rows are in a temporary database. */

import { quoteName } from '../../core/quote-name.ts'
import type { SqliteDatabaseLike } from '../../store/sqlite/sqlite-client.ts'
import { rowidAliasOf } from './rows.ts'

interface SavedTable {
  /** The quoted table name, prefixed with `main.`. */
  readonly name: string
  readonly copy: string
  /** The columns to copy, as SQL. Omits generated columns, and adds `rowid` unless it has an alias. */
  readonly columns: string
}

export class SqliteState {
  readonly #db: SqliteDatabaseLike
  /** The name of the attached database that holds the copies. */
  readonly #saved: string
  #tables: readonly SavedTable[] | undefined

  constructor(db: SqliteDatabaseLike, saved = 'holdfast_saved') {
    this.#db = db
    this.#saved = saved
  }

  /** The first call saves all rows. Later calls restore them. */
  restore(): void {
    if (this.#tables === undefined) {
      this.#tables = this.#save()
      return
    }
    const changed = this.#tables.filter((table) => this.#isChanged(table))
    if (changed.length > 0) this.#write(changed)
  }

  /** Whether any table had rows when they were saved. */
  get hadRows(): boolean {
    return (this.#tables ?? []).some(({ copy }) => this.#all(`select 1 from ${copy} limit 1`).length > 0)
  }

  /** Restores the rows and detaches the copies. */
  end(): void {
    if (this.#tables === undefined) return
    try {
      this.restore()
    } finally {
      this.#db.exec(`detach ${this.#saved}`)
    }
  }

  #save(): SavedTable[] {
    // With an empty name, SQLite creates a temporary file and deletes it on detach.
    this.#db.exec(`attach '' as ${this.#saved}`)
    const names = this.#all(
      `select name from main.sqlite_master where type = 'table' and sql not like 'create virtual%'
         and (name not like 'sqlite\\_%' escape '\\' or name = 'sqlite_sequence')`,
    ).map(({ name }) => String(name))
    return names.map((bare, at) => {
      const columns = this.#columnsOf(bare)
      const [name, copy] = [`main.${quoteName(bare)}`, `${this.#saved}.t${at}`]
      this.#db.exec(`create table ${copy} as select ${columns} from ${name}`)
      return { name, copy, columns }
    })
  }

  #columnsOf(name: string): string {
    const columns = this.#all(`select name, hidden from pragma_table_xinfo('${name.replaceAll("'", "''")}')`)
    const [table] = this.#all(
      `select wr from pragma_table_list('${name.replaceAll("'", "''")}') where schema = 'main'`,
    )
    const own = columns
      .filter(({ hidden }) => Number(hidden) === 0)
      .map((column) => quoteName(String(column.name)))
    const hasRowid = Number(table?.wr) === 0 && rowidAliasOf(this.#db, name).length === 0
    return [...(hasRowid ? ['rowid'] : []), ...own].join(', ')
  }

  #isChanged({ name, copy, columns }: SavedTable): boolean {
    const [row] = this.#all(
      `select (select count(*) from ${name}) <> (select count(*) from ${copy})
        or exists (select ${columns} from ${name} except select ${saved(columns)} from ${copy}) as changed`,
    )
    return Number(row?.changed) === 1
  }

  /** Rewrites the tables with foreign keys and triggers disabled, so that their order does not matter. */
  #write(tables: readonly SavedTable[]): void {
    const [keys] = this.#all('pragma foreign_keys')
    const triggers = this.#all(`select name, sql from main.sqlite_master where type = 'trigger'`)
    this.#db.exec('pragma foreign_keys = off')
    this.#db.exec('begin immediate')
    try {
      for (const { name } of triggers) this.#db.exec(`drop trigger main.${quoteName(String(name))}`)
      for (const { name, copy, columns } of tables) {
        this.#db.exec(`delete from ${name}`)
        this.#db.exec(`insert into ${name} (${columns}) select ${saved(columns)} from ${copy}`)
      }
      for (const { sql } of triggers) this.#db.exec(String(sql))
      this.#db.exec('commit')
    } catch (error) {
      this.#db.exec('rollback')
      throw error
    } finally {
      if (Number(keys?.foreign_keys) === 1) this.#db.exec('pragma foreign_keys = on')
    }
  }

  #all(text: string): Record<string, unknown>[] {
    return this.#db.prepare(text).all() as Record<string, unknown>[]
  }
}

/** Returns the column list for the saved copy, in which the rowid is an ordinary column. */
function saved(columns: string): string {
  return columns.replace(/^rowid\b/, '"rowid"')
}
