/** Turns rows of the journal into table expressions. */
import type { Dialect, InsertColumn } from '../../store/sql/dialect.ts'
import { Sql, type SqlPart, type SqlValue, sql } from '../../store/sql/sql.ts'

const TYPES: Readonly<Record<string, InsertColumn['type']>> = Object.fromEntries([
  ...[
    'begin_order',
    'delivery_order',
    'made_after',
    'stage',
    'ids_drawn',
    'attempts',
    'failures',
    'priority',
    'place',
    'input_check',
    'lacks_handler',
    'begun',
    'is_decisive',
    'quota',
    'server_run',
    'has_compensation',
    'key_concurrency',
    'key_rate',
  ].map((name) => [name, 'integer']),
  ...['incarnation', 'parent_incarnation', 'retry_id', 'epoch', 'held_epoch', 'guard_epoch'].map((name) => [
    name,
    'bigint',
  ]),
  ...['after_ms', 'not_before_ms', 'total_timeout_ms', 'started_at_ms', 'due_at_ms', 'ended_at_ms'].map(
    (name) => [name, 'bigint'],
  ),
  ...[
    'parked_at_ms',
    'began_at_ms',
    'settled_at_ms',
    'finished_at_ms',
    'retention_ms',
    'failure_retention_ms',
  ].map((name) => [name, 'bigint']),
  ...['lock_id', 'concurrency', 'concurrency_per_key'].map((name) => [name, 'bigint']),
  ...['last_tick_ms', 'requested_at_ms', 'next_at_ms'].map((name) => [name, 'bigint']),
  ...['claimed_at_ms', 'signal_incarnation', 'signal_number', 'sent_at_ms'].map((name) => [name, 'bigint']),
])

export interface Column extends InsertColumn {
  /**
   * The SQL after the column's parameter, such as `::integer as "stage"`. It is built once, because each
   * commit needs dozens of these.
   */
  readonly cast: SqlPart
}

export function columns(names: string): readonly Column[] {
  return names.split(' ').map((name) => {
    const type = TYPES[name] ?? 'text'
    return { name, type, cast: { kind: 'text', text: `::${type} as "${name}"` } }
  })
}

/** Raw SQL is safe here, because the column names are constants in this file. */
export const columnsOf = (list: readonly Column[], prefix: 'g.' | '' = 'g.'): Sql =>
  sql.raw(list.map(({ name }) => `${prefix}"${name}"`).join(', '))

/**
 * Builds a table expression from `rows`. A single row uses plain parameters instead of arrays, so that
 * PostgreSQL reuses its cached plan. With arrays, it would assume ten rows and plan each commit again.
 */
export function rowsOf(
  dialect: Dialect,
  alias: 'g' | 'p',
  list: readonly Column[],
  rows: readonly SqlValue[][],
): Sql {
  const [only] = rows
  if (rows.length > 1 || only === undefined || !dialect.writableCte) return dialect.rowsAs(alias, list, rows)
  const parts: SqlPart[] = [{ kind: 'text', text: '(select ' }]
  list.forEach(({ cast }, i) => {
    if (i > 0) parts.push(COMMA)
    parts.push({ kind: 'value', value: only[i] ?? null }, cast)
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
