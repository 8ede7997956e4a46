/**
 * Creates Holdfast's schema on PostgreSQL, and keeps other roles out of it.
 *
 * `ALTER DEFAULT PRIVILEGES` can grant every new schema and table to other roles. Hosting providers that
 * generate an HTTP API from the database use it to give access to anonymous visitors. The first migration
 * therefore revokes these grants. Later migrations leave all grants alone, because the team may have made
 * them on purpose.
 */
import { literal } from '../sql/sql.ts'
import type { Store } from '../store.ts'

/** The schema of Holdfast's tables on PostgreSQL, unless the application names another one. */
export const DEFAULT_SCHEMA = 'holdfast'

const GRANTEE = `case when grantee = 0 then 'public' else grantee::regrole::text end`

/**
 * Checks for the schema explicitly, because `CREATE SCHEMA IF NOT EXISTS` needs the privilege to create
 * schemas even if the schema exists.
 */
export function createSchema({ schema }: Store): string[] {
  if (schema === undefined) return []
  const name = literal(schema)
  return [
    `do $holdfast$
declare other text;
begin
  if exists (select from pg_namespace where nspname = ${name}) then return; end if;
  execute format('create schema %I', ${name});
  for other in select distinct ${GRANTEE}
    from pg_namespace, aclexplode(nspacl) where nspname = ${name} and grantee <> nspowner
  loop
    execute format('revoke all on schema %I from %s', ${name}, other);
  end loop;
end $holdfast$`,
  ]
}

export function revokeDefaultGrants({ schema, tableName }: Store): string[] {
  if (schema === undefined) return []
  return [
    `do $holdfast$
declare relation text; other text;
begin
  for relation, other in select distinct c.oid::regclass::text, ${GRANTEE}
    from pg_class c join pg_namespace n on n.oid = relnamespace, aclexplode(relacl)
    where nspname = ${literal(schema)}
      and starts_with(relname, ${literal(tableName(''))})
      and grantee <> relowner
  loop
    execute format('revoke all on %s from %s', relation, other);
  end loop;
end $holdfast$`,
  ]
}
