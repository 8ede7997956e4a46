/** Expressions that mean the same as their argument, but change what the query planner can do with it. */
import { type Sql, sql } from './sql.ts'

/**
 * Keeps the planner from using an index for this condition. Use it in a statement that finds its rows by their key. A partial
 * index on a queue looks empty to the planner, but holds the dead rows of all work since the last vacuum.
 */
export function unindexed(condition: Sql): Sql {
  return sql`coalesce(${condition}, false)`
}

/** Reads a volatile value, such as the clock, once. An index scan can then begin or end at that value. */
export function evaluatedOnce(value: Sql): Sql {
  return sql`(select ${value})`
}

/** A LIMIT whose size the planner cannot see. If it expected fewer rows than the limit, it would sort them all. */
export function hiddenLimit(count: number | Sql): Sql {
  return sql`limit (select cast(${count} as integer))`
}

/**
 * A LIMIT that is written into the statement's text. If it were a parameter, a generic plan would assume that
 * the statement returns a tenth of all rows.
 */
export function constantLimit(count: number): Sql {
  return sql.raw(`limit ${count}`)
}

/**
 * Disables PostgreSQL's JIT compilation until the transaction ends. Compiling can take a second at each run,
 * and Holdfast's statements read few rows whatever their estimates say. Each transaction that runs no
 * callback of the application gets this setting, and so does a single statement that is `replanned` or
 * `byIndex`, if the driver can pipeline. Any other statement must keep its cost estimate below the threshold
 * for JIT.
 */
export const NO_JIT = { jit: 'off' } as const

/** Returns an expression that changes these settings until the transaction ends. */
export function setLocally(settings: Readonly<Record<string, string | number>>): string {
  return Object.entries(settings)
    .map(([name, value]) => `set_config('${name}', '${value}', true)`)
    .join(' || ')
}

export const REPLAN = ' /* replan */'

/**
 * Makes PostgreSQL plan the statement at each execution. Use it for tables that are usually empty but
 * sometimes huge. A cached plan for the empty table would scan all rows until the next ANALYZE.
 *
 * Also use it if the statement's text varies with its input, because it is then not prepared. Each prepared
 * text takes server memory on every connection.
 */
export function replanned(statement: Sql): Sql {
  return sql`${statement}${sql.raw(REPLAN)}`
}

export const BY_INDEX = ' /* by index */'

/**
 * An expression that changes PostgreSQL's planner until the transaction ends. It then plans each prepared
 * statement once, uses indexes whatever the statistics say, and does not use JIT compilation.
 */
export const PLAN_BY_INDEX = setLocally({
  plan_cache_mode: 'force_generic_plan',
  enable_seqscan: 'off',
  enable_bitmapscan: 'off',
  ...NO_JIT,
})

/**
 * Applies `PLAN_BY_INDEX` to a statement of `store.autocommit`, in the same round trip. Use it instead of `replanned`
 * if planning costs as much as running. If the driver cannot pipeline, the statement is planned at each execution.
 */
export function byIndex(statement: Sql): Sql {
  return sql`${statement}${sql.raw(BY_INDEX)}`
}
