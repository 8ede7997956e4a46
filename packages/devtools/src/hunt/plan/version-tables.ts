/**
 * Recognizes the tables in which a library keeps a copy of each version of a row, as SQLAlchemy-Continuum,
 * django-simple-history and Hibernate Envers do. Pure.
 *
 * Almost any two writes leave such a table in a state that no serial order has, although the rows themselves are
 * right. If they are not, their own table shows it. So the search neither interrupts a call for these tables, nor
 * compares them. A ledger is not one of them: it has an amount, or a key of its own under the name of the row's key.
 */
import { isBookkeeping } from '../../sql/accesses.ts'
import type { SqlCatalog } from '../../sql/catalog.ts'
import { bareName, type DatabaseState } from '../database-state.ts'

const VERSIONS = /version|histor|audit|revision|_aud$/i
/** Matches a column that says when, how or by whom a version was made. */
const METADATA = /(^|_)(id|type|operation|action|date|time|at|by|reason|user|version|rev\w*|mod|addr|ip)$/i

const known = new WeakMap<SqlCatalog, ReadonlySet<string>>()

/** Returns the names of these tables, without their schemas, and those of the tables that number their changes. */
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
