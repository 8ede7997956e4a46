import { type Sql, type SqlValue, sql } from './sql.ts'

/** Builds a condition from column values: `{ a: 1, b: null }` becomes `a = ? and b is null`. */
export function equalTo(columns: Readonly<Record<string, SqlValue | Sql>>): Sql {
  return sql.join(
    Object.entries(columns).map(([column, value]) =>
      value === null ? sql`${sql.ident(column)} is null` : sql`${sql.ident(column)} = ${value}`,
    ),
    ' and ',
  )
}
