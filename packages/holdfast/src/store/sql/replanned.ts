import { type Sql, sql } from './sql.ts'

export const REPLAN = ' /* replan */'

/**
 * Makes PostgreSQL plan the statement at each execution. Use it for tables that are usually empty but
 * sometimes huge. A cached plan for the empty table would scan all rows until the next ANALYZE.
 */
export function replanned(statement: Sql): Sql {
  return sql`${statement}${sql.raw(REPLAN)}`
}
