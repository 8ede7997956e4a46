/**
 * Restores the rows between runs if a race has no `setup`.
 *
 * The rows are copied once into temporary tables. After each run, only the tables that changed are restored.
 * Changes are detected with `xmin`, the id of the transaction that wrote a row: a row is new if that
 * transaction is more recent than the last restore.
 */
import { HoldfastError } from 'holdfast/internal'
import type { RawClient } from './intercept-pg.ts'
import { prepared } from './pg-control-connection.ts'

interface SavedTable {
  readonly name: string
  /** The temporary table that holds the saved rows. It is not created for an empty table. */
  readonly copy: string
  /** The quoted columns to insert. Generated columns are omitted, because the server recomputes them. */
  readonly columns: string
  /** Columns of the primary key, quoted; undefined if the table has no key. */
  readonly key: readonly string[] | undefined
  readonly rows: number
}

const TABLES = `
  select format('%I.%I', n.nspname, c.relname) as name,
    (select string_agg(quote_ident(a.attname), ', ' order by a.attnum) from pg_catalog.pg_attribute a
       where a.attrelid = c.oid and a.attnum > 0 and not a.attisdropped and a.attgenerated = '') as columns,
    (select array_agg(quote_ident(a.attname)::text) from pg_catalog.pg_index i
       join pg_catalog.pg_attribute a on a.attrelid = c.oid and a.attnum = any (i.indkey)
       where i.indrelid = c.oid and i.indisprimary) as key
  from pg_catalog.pg_class c join pg_catalog.pg_namespace n on n.oid = c.relnamespace
  where c.relkind = 'r' and n.nspname !~ '^(pg_|information_schema)' order by 1`

/** Returns the SQL condition for a row of `x` that was written after the transaction with the id `mark`. */
const isNew = (mark: string): string => `pg_catalog.age(x.xmin) < pg_catalog.age(${mark}::text::xid)`

export class PgRowRestorer {
  readonly #control: RawClient
  #tables: readonly SavedTable[] | undefined
  #mark = '0'

  constructor(control: RawClient) {
    this.#control = control
  }

  /** The first call saves all rows. Later calls restore them. */
  async restore(): Promise<void> {
    if (this.#tables === undefined) this.#tables = await this.#save()
    else {
      const changed = await this.#changed(this.#tables)
      if (changed.length === 0) return
      await this.#write(changed)
    }
    this.#mark = await currentTransaction(this.#control)
  }

  /** Restores the rows one last time, if they were saved. */
  async end(): Promise<void> {
    if (this.#tables !== undefined) await this.restore()
  }

  async #save(): Promise<SavedTable[]> {
    const { rows } = await this.#control.query(prepared(TABLES))
    const counts = await this.#count(rows)
    const tables = rows.map(({ name, columns, key }, at): SavedTable => {
      const copy = `pg_temp.holdfast_saved_${at}`
      return { name, copy, columns: columns ?? '', key: key ?? undefined, rows: counts[at]?.rows ?? 0 }
    })
    const copies = tables
      .filter(({ rows }) => rows > 0)
      .map(({ name, copy }) => `create temporary table ${copy} as select * from only ${name}`)
    if (copies.length > 0) await this.#control.query(copies.join('; '))
    return tables
  }

  /** Returns the tables in which rows were inserted, updated or deleted. */
  async #changed(tables: readonly SavedTable[]): Promise<SavedTable[]> {
    const counts = await this.#count(tables)
    return tables.filter(({ rows }, at) => counts[at]?.added !== 0 || counts[at]?.rows !== rows)
  }

  async #count(tables: readonly Pick<SavedTable, 'name'>[]): Promise<{ rows: number; added: number }[]> {
    if (tables.length === 0) return []
    const counts = tables.map(
      ({ name }, at) =>
        `
          select ${at} as at, count(*) as rows, count(*) filter (where ${isNew('$1')}) as added
          from only ${name} x`,
    )
    const text = `${counts.join(' union all ')} order by at`
    const found = await this.#control.query(prepared(text, [this.#mark]))
    return found.rows.map(({ rows, added }) => ({ rows: Number(rows), added: Number(added) }))
  }

  /** Restores the saved rows. Foreign keys and triggers are disabled, so the order of the tables does not matter. */
  async #write(tables: readonly SavedTable[]): Promise<void> {
    const statements = tables.flatMap(({ name, copy, columns, key, rows }) => {
      if (rows === 0) return `delete from only ${name}`
      const insert = `
        insert into ${name} (${columns}) overriding system value
        select ${columns}
        from ${copy} saved`
      if (key === undefined) return [`delete from only ${name}`, insert]
      const same = key.map((column) => `kept.${column} = saved.${column}`).join(' and ')
      return [
        `delete from only ${name} x where ${isNew(`'${this.#mark}'`)}`,
        `${insert} where not exists (select from only ${name} kept where ${same})`,
      ]
    })
    try {
      await this.#control.query(
        `begin; set local session_replication_role = replica; ${statements.join('; ')}; commit`,
      )
    } catch (error) {
      await this.#control.query('rollback')
      if ((error as { code?: unknown }).code !== '42501') throw error
      throw new HoldfastError('CONFIG_INVALID', {
        subject: 'race',
        problems: [
          'the race has no setup, ' +
            `and the database user is not allowed to restore the rows of ${tables.map(({ name }) => name).join(', ')}: ` +
            'add a setup, connect as a superuser, or run "grant set on parameter session_replication_role"',
        ],
      })
    }
  }
}

/** Runs an empty transaction and returns its 32-bit id, which is comparable with `xmin`. */
export async function currentTransaction(control: RawClient): Promise<string> {
  const { rows } = await control.query('select (pg_catalog.txid_current() % 4294967296)::text as id')
  return rows[0].id
}
