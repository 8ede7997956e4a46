/**
 * Adds columns on SQLite, which has neither ADD COLUMN IF NOT EXISTS nor conditional blocks.
 *
 * `migrate` and Python ask the catalog, and skip an ALTER TABLE whose column exists. A printed script cannot ask, and
 * must still work from any version, and twice. So it creates the table again with all its columns, and copies the rows.
 */

import { literal } from '../sql/sql.ts'
import { createdTable } from './migration.ts'

interface AddedColumn {
  readonly table: string
  readonly name: string
  readonly type: string
}

/** Returns an SQL condition that is true if the statement's column exists. Undefined for other statements. */
export function hasAddedColumnSql(statement: string): string | undefined {
  const column = addedColumn(statement)
  return column && `exists (select 1 from ${columnsOf(column.table)} where name = ${literal(column.name)})`
}

/**
 * Rewrites the statements of all versions so that none adds a column. `isKnown` is an SQL condition that is false if
 * a copied table has a column of a later version, which the copy would lose.
 */
export function withCopiedTables(all: readonly string[]): { statements: string[]; isKnown: string } {
  const added = all.flatMap((statement) => addedColumn(statement) ?? [])
  const tables = all.filter(createdTable)
  const copies = tables.flatMap((create) => {
    const columns = added.filter(({ table }) => table === createdTable(create))
    return columns.length === 0 ? [] : copyOf(create, columns)
  })
  // A copy drops the table's indexes and triggers, so those come last.
  const others = all.filter((statement) => !createdTable(statement) && !addedColumn(statement))
  return {
    statements: [...tables, ...copies.flatMap(({ statements }) => statements), ...others],
    isKnown: ['true', ...copies.map(({ isKnown }) => isKnown)].join('\n  and '),
  }
}

function addedColumn(statement: string): AddedColumn | undefined {
  const [, table, name, type] = /^alter table "holdfast_(\w+)" add column (\w+) (\w+)$/.exec(statement) ?? []
  return table && name && type ? { table, name, type } : undefined
}

function columnsOf(table: string): string {
  return `pragma_table_info('holdfast_${table}')`
}

/**
 * The join with an empty row supplies a null for each added column that the table lacks, and leaves the values of
 * those that it has. The copy does not rename a table, because that fails if the application has a view on it.
 */
function copyOf(create: string, added: readonly AddedColumn[]): { statements: string[]; isKnown: string } {
  const name = `holdfast_${createdTable(create)}`
  const { head, definitions, constraints, tail } = partsOf(create)
  const created = definitions
    .filter((text) => !text.includes(' generated '))
    .map((text) => text.trim().split(' ')[0] as string)
  // A column can be in both lists, if some stores of the creating version lack it.
  const later = added.filter(({ name }) => !created.includes(name))
  const columns = [...created, ...later.map(({ name }) => name)]
  const parts = [...definitions, ...later.map(({ name, type }) => `\n  ${name} ${type}`), ...constraints]
  const nulls = added.map(({ name }) => `null as ${name}`).join(', ')
  // Dropping a table forgets its highest sequence number, unless that row has another name meanwhile.
  const renameCounter = (from: string, to: string): string[] =>
    create.includes('autoincrement')
      ? [`update sqlite_sequence set name = '${to}' where name = '${from}'`]
      : []
  return {
    statements: [
      `create table "holdfast_copy" as\nselect ${columns.join(', ')}\nfrom "${name}" natural left join (select ${nulls} where 0)`,
      ...renameCounter(name, 'holdfast_copy'),
      `drop table "${name}"`,
      `${head}${parts.join(',')}${tail}`,
      ...renameCounter('holdfast_copy', name),
      `insert into "${name}" (${columns.join(', ')})\nselect * from "holdfast_copy" order by rowid`,
      'drop table "holdfast_copy"',
    ],
    isKnown: `not exists (select 1 from pragma_table_info('${name}') where name not in (${columns.map(literal).join(', ')}))`,
  }
}

/** Splits a CREATE TABLE at the commas between its definitions. */
function partsOf(create: string) {
  const [, head, body = '', tail] = /^([^(]*\()(.*?)(\s*\)[^)]*)$/s.exec(create) ?? []
  const parts = body.split(/,(?![^()]*\))/)
  const isConstraint = (text: string): boolean => /^\s*(primary key|unique) /.test(text)
  return {
    head,
    definitions: parts.filter((text) => !isConstraint(text)),
    constraints: parts.filter(isConstraint),
    tail,
  }
}
