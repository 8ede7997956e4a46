/** Reads views, functions, triggers and keys from the catalog, to find the tables that a statement uses indirectly. */
import { analyze, type Statement } from './analyze.ts'
import { cachedByText, findNodes, parsePlPgSql, type SqlNode, tokensOf } from './parser.ts'

/** All names are without their schemas. A name can therefore have several definitions. */
export interface SqlCatalog {
  readonly views: readonly { readonly name: string; readonly query: string }[]
  /** The functions and procedures of the application. */
  readonly functions: readonly {
    readonly name: string
    /** The CREATE statement. */
    readonly source: string
    readonly isVolatile: boolean
  }[]
  readonly triggers: readonly {
    readonly table: string
    readonly calls: string
    readonly events: readonly string[]
  }[]
  /** The tables and views that have rewrite rules (CREATE RULE), which can turn a statement into any other. */
  readonly ruled: readonly string[]
  /** Partitions and inheriting tables. */
  readonly children: readonly { readonly name: string; readonly parent: string }[]
  /** One entry for each column of each foreign key. */
  readonly foreignKeys: readonly {
    readonly table: string
    readonly column: string
    readonly parent: string
    readonly parentColumn: string
  }[]
  /** The primary keys that have one column. */
  readonly primaryKeys: readonly { readonly table: string; readonly column: string }[]
}

export const EMPTY_CATALOG: SqlCatalog = {
  views: [],
  functions: [],
  triggers: [],
  ruled: [],
  children: [],
  foreignKeys: [],
  primaryKeys: [],
}

/** Objects below this id belong to PostgreSQL itself. */
const FIRST_USER_OID = 16_384

const list = (select: string): string => `(select coalesce(json_agg(x), '[]') from (${select}) x)`

/** Reads the catalog as one JSON value. C functions such as `uuid_generate_v4` are skipped, like built-in functions. */
const CATALOG = `select json_build_object(
  'views', ${list(`
    select relname as name, pg_catalog.pg_get_viewdef(oid) as query
    from pg_catalog.pg_class
    where relkind = 'v'
      and oid >= ${FIRST_USER_OID}`)},
  'functions', ${list(`
    select proname as name, pg_catalog.pg_get_functiondef(p.oid) as source, provolatile = 'v' as "isVolatile"
    from pg_catalog.pg_proc p
    join pg_catalog.pg_language l on l.oid = prolang
    where p.oid >= ${FIRST_USER_OID}
      and prokind in ('f', 'p')
      and provolatile <> 'i'
      and lanname not in ('c', 'internal')`)},
  'triggers', ${list(`
    select
      relname as table,
      proname as calls,
      array_remove(array[
        case when tgtype & 4 > 0 then 'insert' end,
        case when tgtype & 8 > 0 then 'delete' end,
        case when tgtype & 16 > 0 then 'update' end
      ], null) as events
    from pg_catalog.pg_trigger t
    join pg_catalog.pg_class c on c.oid = tgrelid
    join pg_catalog.pg_proc p on p.oid = tgfoid
    where not tgisinternal
      and tgenabled <> 'D'`)},
  'ruled', (
    select coalesce(json_agg(relname), '[]')
    from pg_catalog.pg_rewrite r
    join pg_catalog.pg_class c on c.oid = ev_class
    where c.oid >= ${FIRST_USER_OID}
      and rulename <> '_RETURN'
  ),
  'children', ${list(`
    select c.relname as name, p.relname as parent
    from pg_catalog.pg_inherits
    join pg_catalog.pg_class c on c.oid = inhrelid
    join pg_catalog.pg_class p on p.oid = inhparent
    where c.relkind in ('r', 'p')`)},
  'foreignKeys', ${list(`
    select distinct c.relname as table, ca.attname as column, p.relname as parent, pa.attname as "parentColumn"
    from pg_catalog.pg_constraint
    join pg_catalog.pg_class c on c.oid = conrelid
    join pg_catalog.pg_class p on p.oid = confrelid
    cross join unnest(conkey, confkey) as k (own, referenced)
    join pg_catalog.pg_attribute ca on ca.attrelid = conrelid and ca.attnum = k.own
    join pg_catalog.pg_attribute pa on pa.attrelid = confrelid and pa.attnum = k.referenced
    where contype = 'f'`)},
  'primaryKeys', ${list(`
    select relname as table, attname as column
    from pg_catalog.pg_constraint
    join pg_catalog.pg_class c on c.oid = conrelid
    join pg_catalog.pg_attribute on attrelid = conrelid and array[attnum] = conkey
    where contype = 'p'
      and conrelid >= ${FIRST_USER_OID}`)}
  )::text as value`

export async function readSqlCatalog(client: {
  query(text: string): Promise<{ rows: { value: string }[] }>
}): Promise<SqlCatalog> {
  return JSON.parse((await client.query(CATALOG)).rows[0]?.value as string)
}

const UNKNOWN_BODY = (): readonly Statement[] => analyze('?')

/**
 * Returns the statements in the body of a CREATE FUNCTION, CREATE PROCEDURE or DO statement. Dynamic SQL and
 * languages other than SQL and PL/pgSQL give a statement of the kind `unknown`.
 */
export const bodyOf = cachedByText((source): readonly Statement[] => {
  const tree = analyze(source)[0]?.tree ?? {}
  const option = (name: string): SqlNode | undefined =>
    findNodes(tree, 'DefElem').find(({ defname }) => defname === name)?.arg
  const language = option('language')?.String.sval ?? 'plpgsql'
  // An SQL-standard body (BEGIN ATOMIC … END) is already part of the parse tree.
  if (tree.CreateFunctionStmt?.sql_body !== undefined)
    return analyze(source).map((one) => ({ ...one, kind: 'query' }))
  if (language === 'sql') return analyze(option('as')?.List.items[0].String.sval ?? '?')
  const parsed = language === 'plpgsql' ? parsePlPgSql(source) : undefined
  if (parsed === undefined) return UNKNOWN_BODY()
  const isDynamic = ['PLpgSQL_stmt_dynexecute', 'PLpgSQL_stmt_dynfors', 'dynquery'].some(
    (type) => findNodes(parsed, type).length > 0,
  )
  const statements = findNodes(parsed, 'PLpgSQL_expr').flatMap(({ query, parseMode }) =>
    analyze(parseMode ? `select ${parseMode > 2 ? assignedValue(query) : query}` : query),
  )
  return isDynamic ? [...statements, ...UNKNOWN_BODY()] : statements
})

/** Returns `b + 1` for the assignment `a := b + 1`. */
function assignedValue(assignment: string): string {
  const tokens = tokensOf(assignment)
  const at = tokens.findIndex(({ text }) => text === ':=' || text === '=')
  return tokens
    .slice(at + 1)
    .map(({ space, text }) => space + text)
    .join('')
}
