/**
 * The PostgreSQL expressions that notice that "the server has changed". They differ on purpose, because a needless change
 * has a cost too: a replica, for example, keeps each of its writer names forever.
 *
 * | expression | restart or failover | crash of one backend | restored dump | another database |
 * | --- | --- | --- | --- | --- |
 * | `SERVER_RUN` | yes | no | no | on another server |
 * | `RUNNING_DATABASE` | yes | no | no | yes |
 * | `eraOfQueue` | yes | yes | yes | yes |
 * | `replicaEpoch` | yes | no | yes | yes |
 * | `DATABASE_ID` | no | no | no | yes |
 * | `DATABASE_PLACE` | no | no | no | yes, but not one that was recreated under its name |
 *
 * "Restored dump" means into the same database. The functions in migrations/ have frozen copies of `SERVER_RUN` and
 * `eraOfQueue`, and similar expressions for the outbox's sequence.
 */
import { literal, type Sql, sql } from './sql.ts'

/** An integer, which tells whether what a process has read earlier may be gone. Features use it as `dialect.serverRun`. */
export const SERVER_RUN = "(select date_part('microseconds', pg_postmaster_start_time())::integer)"

/** Tells whether two connections lead to the same database at this moment. */
export const RUNNING_DATABASE =
  "current_database()::text || ' ' || extract(epoch from pg_postmaster_start_time())::text"

/** The same on a database and its standbys. Features use it as `dialect.databaseId`. */
export const DATABASE_ID =
  "(select (pg_control_system()).system_identifier || '/' || oid from pg_database where datname = current_database())"

/** Tells a sealed store from its copy. */
export const DATABASE_PLACE =
  "(select system_identifier || '/' || current_database() from pg_control_system())"

/** Changes whenever the queue's table `pending` may have lost commits, even if it was only recreated or emptied. */
export function eraOfQueue(pending: string): string {
  return `concat(date_part('epoch', pg_postmaster_start_time())::numeric
      || ' ' || pg_relation_filepath(${literal(pending)}::regclass), ' ',
      date_part('epoch', pg_stat_get_bgwriter_stat_reset_time())::numeric)`
}

/**
 * Changes whenever a replica's table `records` may have lost commits. A copied database has a different oid. Restoring a
 * dump gives the table a new file, or at least reinserts the row of `schemaTable`.
 */
export function replicaEpoch(records: string, schemaTable: Sql): Sql {
  return sql`concat_ws(
      '/', ${sql.raw(SERVER_RUN)},
      (select oid from pg_database where datname = current_database()),
      pg_relation_filenode(to_regclass(${records})),
      (select xmin from ${schemaTable})
    )`
}
