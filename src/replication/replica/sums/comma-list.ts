import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'

/** The aggregate that joins the values of all rows with commas. */
export function commaList({ dialect }: Store, value: Sql): Sql {
  return dialect.name === 'postgres' ? sql`string_agg((${value})::text, ',')` : sql`group_concat(${value})`
}
