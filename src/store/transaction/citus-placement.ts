/**
 * Finds out whether a store is safe on Citus. migrations/citus-sql.ts explains the trigger that this
 * requires.
 */
import { compileSql, literal } from '../sql/sql.ts'
import type { Store } from '../store.ts'

export const HAS_CITUS = "to_regclass('pg_catalog.pg_dist_partition') is not null"

/** Selects the store's tables as `c`. */
export function tablesOf(store: Store): string {
  const schemaTable = literal(compileSql(store.table('schema'), store.dialect).text)
  return `pg_class c
    where c.relkind = 'r'
      and starts_with(c.relname, ${literal(store.tableName(''))})
      and c.relnamespace = (select relnamespace from pg_class where oid = to_regclass(${schemaTable}))`
}

/**
 * Selects the tables that lack the trigger that forces two-phase commit (see citus-sql.ts). The table of
 * two-phase receipts is exempt: Citus rejects PREPARE TRANSACTION once the trigger has run. The trigger is
 * not needed there, because Citus also refuses to prepare a transaction with distributed writes.
 */
export function unanchored(store: Store): string {
  return `${tablesOf(store)} and c.relname <> ${literal(store.tableName('two_phase_receipt'))}
    and not exists (select from pg_trigger where tgrelid = c.oid and tgname = 'holdfast_anchor')`
}

export const NO_ANCHORS = "to_regclass('holdfast_citus.anchor') is null"

/** Returns one row, whose `problem` is null if the store is safe on this Citus. */
export function placementProblemSql(store: Store): string {
  return `select is_distributed, case
    when is_distributed
      then 'Citus manages Holdfast''s tables, which breaks their guarantees: make them local with citus_schema_undistribute or undistribute_table'
    when ${NO_ANCHORS} or exists (select from ${unanchored(store)})
      then 'Citus was installed after Holdfast''s tables, so they would not commit with distributed tables: run "holdfast migrate"'
    end as problem
    from (
      select exists (
        select from ${tablesOf(store)}
          and (
            c.oid in (select logicalrelid from pg_dist_partition)
            or c.relnamespace in (select schemaid from pg_dist_schema)
          )
      ) as is_distributed
    ) placement`
}
