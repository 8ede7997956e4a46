/** Turns rows of the journal into table expressions. */
import type { Dialect, InsertColumn } from '../../store/sql/dialect.ts'
import { Sql, type SqlPart, type SqlValue, sql } from '../../store/sql/sql.ts'

/** The types of the names that `columns` gets. A name that ends in `_ms` is a bigint too, and all others are text. */
const INTEGERS = new Set(
  [
    'delivery_order stage attempts priority place input_check lacks_handler begun is_decisive quota server_run',
    'has_compensation key_concurrency key_rate is_unseen',
  ].flatMap((names) => names.split(' ')),
)
const BIGINTS = new Set(
  [
    'incarnation parent_incarnation retry_id epoch held_epoch guard_epoch lock_id concurrency concurrency_per_key',
    'signal_incarnation signal_number order_number',
  ].flatMap((names) => names.split(' ')),
)

export interface Column extends InsertColumn {
  /**
   * The SQL after the column's parameter, such as `::integer as "stage"`. It is built once, because each
   * commit needs dozens of these.
   */
  readonly suffix: Record<Dialect['name'], SqlPart>
}

export function columnOf(name: string, type: Column['type']): Column {
  const named = (cast: string): SqlPart => ({ kind: 'text', text: `${cast} as "${name}"` })
  return { name, type, suffix: { postgres: named(`::${type}`), sqlite: named('') } }
}

export function columns(names: string): readonly Column[] {
  return names.split(' ').map((name) => columnOf(name, typeOf(name)))
}

function typeOf(name: string): Column['type'] {
  if (INTEGERS.has(name)) return 'integer'
  return BIGINTS.has(name) || name.endsWith('_ms') ? 'bigint' : 'text'
}

/** Raw SQL is safe here, because the column names are constants in this file. */
export const columnsOf = (list: readonly Column[], prefix: 'g.' | '' = 'g.'): Sql =>
  sql.raw(list.map(({ name }) => `${prefix}"${name}"`).join(', '))

/**
 * Builds a table expression from `rows`. A single row uses plain parameters. With arrays, PostgreSQL would
 * assume ten rows and plan each commit again, and SQLite would have to parse JSON.
 */
export function rowsOf(
  dialect: Dialect,
  alias: 'g' | 'p',
  list: readonly Column[],
  rows: readonly SqlValue[][],
): Sql {
  const [only] = rows
  if (rows.length > 1 || only === undefined) return dialect.rowsAs(alias, list, rows)
  const parts: SqlPart[] = [{ kind: 'text', text: '(select ' }]
  list.forEach(({ suffix }, i) => {
    if (i > 0) parts.push(COMMA)
    parts.push({ kind: 'value', value: only[i] ?? null }, suffix[dialect.name])
  })
  parts.push({ kind: 'text', text: `) as ${alias}` })
  return new Sql(parts)
}

const COMMA: SqlPart = { kind: 'text', text: ', ' }

/** Builds the table expression `g`, which has the names of kinds in its column `kind`. */
export function kindsAs(dialect: Dialect, kinds: readonly string[]): Sql {
  return dialect.rowsAs(
    'g',
    columns('kind'),
    kinds.map((name) => [name]),
  )
}
