/**
 * Keeps a running autovacuum from blocking a migration.
 *
 * A migration waits for its locks for less than `deadlock_timeout`, because writers queue behind it. But
 * PostgreSQL cancels an autovacuum only for a request that has waited that long. So the migration first takes
 * the lock that a vacuum needs. That lock does not conflict with readers or writers, so the migration can
 * safely wait longer for it. No new vacuum starts until the transaction ends.
 */
import { literal } from '../sql/sql.ts'

/**
 * How much longer than `deadlock_timeout` the migration waits for a cancelled autovacuum to end. PostgreSQL
 * never cancels a vacuum that prevents wraparound.
 */
const MARGIN_MS = 4_000

/** Returns a PL/pgSQL block. `tables` is a query for the oids of the tables. The caller must set `lock_timeout` afterwards. */
export function endAutovacuumSql(tables: string): string {
  return `declare vacuumed regclass;
begin
perform set_config('lock_timeout',
  (date_part('epoch', current_setting('deadlock_timeout')::interval) * 1000 + ${MARGIN_MS})::integer::text, true);
for vacuumed in ${tables} loop
  execute format('lock table %s in share update exclusive mode', vacuumed);
end loop;
end`
}

/**
 * Returns a query for the existing tables that these quoted names refer to. The name of an index stands for
 * its table.
 */
export function tablesOf(names: readonly string[]): string {
  return `select distinct coalesce(i.indrelid, c.oid)
  from unnest(array[${names.map(literal).join(', ')}]::text[]) as name
  join pg_class as c on c.oid = to_regclass(name) and c.relkind in ('r', 'i')
  left join pg_index as i on i.indexrelid = c.oid order by 1`
}
