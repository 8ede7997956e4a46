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

/** A LIMIT that is part of the statement's text. It bounds the estimated cost, so that PostgreSQL does not compile the plan. */
export function constantLimit(count: number): Sql {
  return sql.raw(`limit ${count}`)
}
