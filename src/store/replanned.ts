import { type Sql, sql } from './sql.ts'

export const REPLAN = ' /* replan */'

/**
 * Makes PostgreSQL plan the statement at each execution. Use it for tables that are usually empty and
 * sometimes huge: a plan that was cached for the empty table scans all rows, until the next ANALYZE replaces
 * it.
 */
export function replanned(statement: Sql): Sql {
  return sql`${statement}${sql.raw(REPLAN)}`
}
