/**
 * Recognizes history tables, in which a library such as SQLAlchemy-Continuum, django-simple-history or Hibernate Envers
 * keeps each version of a row. Pure.
 *
 * The search ignores these tables, because almost any two concurrent writes leave a history that no serial order
 * produces, even if the original rows are correct. A real race still shows in the original table.
 *
 * A ledger must not be ignored in this way. So a table does not count as a history table if it adds a data column, such
 * as an amount, or if its primary key has the same name as a column of the original table.
 */
import { isBookkeeping } from '../../sql/accesses.ts'
import type { SqlCatalog } from '../../sql/catalog.ts'
import { bareName, type DatabaseState } from '../database-state.ts'

const VERSIONS = /version|histor|audit|revision|_aud$/i
/** Matches a column that says when, how or by whom a version was made. */
const METADATA = /(^|_)(id|type|operation|action|date|time|at|by|reason|user|version|rev\w*|mod|addr|ip)$/i

const known = new WeakMap<SqlCatalog, ReadonlySet<string>>()

/**
 * Returns the names of the version tables, without their schemas. Includes a table in which the library numbers its
 * changes, such as `transaction` of SQLAlchemy-Continuum.
 */
export function versionTablesOf({
  tables,
  catalog,
}: Pick<DatabaseState, 'tables' | 'catalog'>): ReadonlySet<string> {
  if (catalog === undefined) return new Set()
  const found = known.get(catalog) ?? findVersionTables(tables, catalog)
  known.set(catalog, found)
  return found
}

function findVersionTables(tables: DatabaseState['tables'], { primaryKeys }: SqlCatalog): Set<string> {
  const all = Object.entries(tables).map(([name, { columns }]) => ({
    name: bareName(name),
    columns: columns.map((column) => bareName(`.${column}`)).filter((column) => !isBookkeeping(column)),
  }))
  const isMetadata = (column: string) => METADATA.test(column.replace(/([a-z])([A-Z])/g, '$1_$2'))
  const names = all.flatMap((copy) => {
    const key = primaryKeys.find(({ table }) => table === copy.name)?.column ?? ''
    const addedTo = ({ columns }: typeof copy) => copy.columns.filter((column) => !columns.includes(column))
    const original = all.find(
      (one) =>
        VERSIONS.test(copy.name) &&
        one !== copy &&
        copy.name.includes(one.name.replace(/.*_|s$/g, '')) &&
        one.columns.every((column) => column !== key && copy.columns.includes(column)) &&
        addedTo(one).length > 0 &&
        addedTo(one).every(isMetadata),
    )
    if (original === undefined) return []
    const changes = all.filter(
      ({ name, columns }) => addedTo(original).includes(`${name}_id`) && columns.every(isMetadata),
    )
    return [copy, ...changes].map(({ name }) => name)
  })
  return new Set(names)
}
