/** Reads from PostgreSQL's catalog which side effects a statement on each table can have. */

import { classifyDefault, PURE_FUNCTIONS } from '../../sql/classify-statement.ts'
import type { Relation, Relations } from '../../sql/relations.ts'
import type { RawClient } from './intercept-pg.ts'
import { prepared } from './pg-control-connection.ts'

/**
 * Reads the catalog. Returns undefined if the database makes the analysis of SQL text unreliable:
 * - The default isolation level is above READ COMMITTED.
 * - The user has defined an operator or a cast, or has overloaded a built-in function.
 */
export async function readRelations(control: RawClient): Promise<Relations | undefined> {
  const { rows } = await control.query(prepared(RELATIONS, [PURE_FUNCTIONS]))
  const found = rows as {
    name: string
    plain: boolean
    opaque: boolean
    defaults: string[]
    tied: string[]
    cascades: string[]
  }[]
  if (found.some(({ plain }) => !plain)) return undefined
  const tied = new Map<string, string[]>()
  const cascades = new Map<string, string[]>()
  for (const row of found) {
    join(tied, row.name, row.tied)
    join(cascades, row.name, row.cascades)
  }
  const relations = new Map<string, Relation>()
  for (const { name, opaque, defaults } of found) {
    const key = name.toLowerCase()
    const before = relations.get(key)
    const effects = defaults.map(classifyDefault)
    const sequences = effects.flatMap((one) => one.sequences).map((sequence) => `sequence ${sequence}`)
    relations.set(key, {
      writes: [...reached(key, tied), ...sequences, ...(before?.writes ?? [])],
      changes: reached(key, cascades),
      opaque: opaque || before?.opaque === true || effects.some(({ isOpaque }) => isOpaque),
      clock: before?.clock === true || effects.some(({ readsClock }) => readsClock),
    })
  }
  return relations
}

function join(to: Map<string, string[]>, name: string, others: readonly string[]): void {
  const key = name.toLowerCase()
  to.set(key, [...(to.get(key) ?? []), ...others.map((other) => other.toLowerCase())])
}

/** Returns the table and all tables that are reachable from it through `edges`. */
function reached(from: string, edges: ReadonlyMap<string, readonly string[]>): string[] {
  const seen = new Set([from])
  for (const name of seen) for (const other of edges.get(name) ?? []) seen.add(other)
  return [...seen]
}

/**
 * Selects the column defaults of each relation, the tables to which its changes cascade, and these fields:
 * - `plain`: the database has no default isolation level or user-defined overload that defeats our SQL analysis.
 * - `opaque`: a statement on the relation can run hidden code, such as a trigger.
 * - `tied`: the tables that share a foreign key with the relation.
 *
 * `pg_depend` has no rows for built-in functions, so every function found there is user-defined.
 */
const RELATIONS = `
  select
    c.relname as name,
    current_setting('default_transaction_isolation') in ('read committed', 'read uncommitted')
      and not exists (select from pg_catalog.pg_operator where oid >= 16384)
      and not exists (select from pg_catalog.pg_cast where oid >= 16384)
      and not exists (select from pg_catalog.pg_proc where oid >= 16384 and proname = any ($1)) as plain,
    c.relkind <> 'r'
      or c.relhasrules
      or c.relrowsecurity
      or c.relispartition
      or exists (select from pg_catalog.pg_inherits i where c.oid in (i.inhrelid, i.inhparent))
      or exists (select from pg_catalog.pg_trigger t where t.tgrelid = c.oid and not t.tgisinternal)
      or exists (
        select
        from pg_catalog.pg_depend d
        where d.refclassid = 'pg_proc'::regclass
          and (
            d.classid = 'pg_attrdef'::regclass
            and d.objid in (select oid from pg_catalog.pg_attrdef where adrelid = c.oid)
            or d.classid = 'pg_constraint'::regclass
            and d.objid in (select oid from pg_catalog.pg_constraint where conrelid = c.oid or contypid <> 0)
            or d.classid = 'pg_class'::regclass
            and d.objid in (select indexrelid from pg_catalog.pg_index where indrelid = c.oid)
          )
      ) as opaque,
    coalesce(
      (
        select json_agg(pg_catalog.pg_get_expr(adbin, adrelid))
        from pg_catalog.pg_attrdef
        where adrelid = c.oid
      ),
      '[]'
    ) as defaults,
    coalesce(
      (
        select json_agg(o.relname)
        from pg_catalog.pg_constraint k
        join pg_catalog.pg_class o on o.oid in (k.conrelid, k.confrelid) and o.oid <> c.oid
        where k.contype = 'f'
          and c.oid in (k.conrelid, k.confrelid)
      ),
      '[]'
    ) as tied,
    coalesce(
      (
        select json_agg(o.relname)
        from pg_catalog.pg_constraint k
        join pg_catalog.pg_class o on o.oid = k.conrelid
        where k.contype = 'f'
          and k.confrelid = c.oid
          and (k.confdeltype in ('c', 'n', 'd') or k.confupdtype in ('c', 'n', 'd'))
      ),
      '[]'
    ) as cascades
  from pg_catalog.pg_class c
  join pg_catalog.pg_namespace n on n.oid = c.relnamespace
  where c.relkind in ('r', 'v', 'm', 'f', 'p', 'S')
    and n.nspname not in ('pg_catalog', 'information_schema', 'pg_toast')`
