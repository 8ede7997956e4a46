/**
 * Recognizes the tables in which a library keeps a copy of each version of a row, as SQLAlchemy-Continuum,
 * django-simple-history and Hibernate Envers do. Pure.
 *
 * Almost any two concurrent writes leave such a table in a state that no serial order has, even if the original rows
 * are right. If the original rows are wrong, their own table shows it. So the search neither interrupts a call for the
 * version tables, nor compares them.
 *
 * A ledger must not be mistaken for a version table. It differs by an extra column such as an amount, or by a primary
 * key that has the name of one of the original table's columns.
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
