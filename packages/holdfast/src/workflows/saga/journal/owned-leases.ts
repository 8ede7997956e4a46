import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'
import { scopeOfPartition } from './rows.ts'

/** Returns the SQL after FROM that selects the given leases. Leases with a new owner do not match. */
export function ownedLeases(
  { dialect, table }: Store,
  leases: readonly { readonly name: string; readonly owner: string }[],
): Sql {
  const isIn = (column: string, all: readonly string[]): Sql => {
    const values = [...new Set(all)]
    // A single value is not passed as an array, so that PostgreSQL keeps its cached plan.
    if (values.length === 1) return sql`${sql.ident(column)} = ${values[0] as string}`
    return dialect.isOneOf(sql.ident(column), 'text', values)
  }
  const names = [...new Set(leases.map(({ name }) => name))]
  const owners = leases.map(({ owner }) => owner)
  return sql`${table('lease')} where ${isIn('scope', names.map(scopeOfPartition))} and ${isIn('name', names)} and ${isIn('owner', owners)}`
}
