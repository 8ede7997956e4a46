import { type Sql, sql } from './sql.ts'

export const BY_INDEX = ' /* by index */'

/**
 * An expression that changes PostgreSQL's planner until the transaction ends. It then plans each prepared statement
 * once, uses indexes whatever the statistics say, and compiles nothing.
 */
export const PLAN_BY_INDEX = Object.entries({
  plan_cache_mode: 'force_generic_plan',
  enable_seqscan: 'off',
  enable_bitmapscan: 'off',
  jit: 'off',
})
  .map(([name, value]) => `set_config('${name}', '${value}', true)`)
  .join(' || ')

/**
 * Applies `PLAN_BY_INDEX` to a statement of `store.autocommit`, in the same round trip. Use it instead of `replanned`
 * if planning costs as much as running. It has no effect if the driver cannot pipeline.
 */
export function byIndex(statement: Sql): Sql {
  return sql`${statement}${sql.raw(BY_INDEX)}`
}
