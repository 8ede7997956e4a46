import { type Sql, sql } from '../store/sql/sql.ts'

/** The functions of consumer-id.ts for SQL. Their arguments are columns. */
export const consumerIdSql = {
  source: (group: Sql): Sql => sql`'inbox/' || ${group}`,
  scope: (group: Sql, topic: Sql): Sql =>
    sql`'inbox/' || ${escapeColumn(group)} || '/' || ${escapeColumn(topic)}`,
  scopeOfSource: (source: Sql, topic: Sql): Sql => consumerIdSql.scope(sql`substr(${source}, 7)`, topic),
  isScope: (scope: Sql): Sql => sql`${scope} like 'inbox/%' and ${scope} not like 'inbox/%/%/%'`,
}

function escapeColumn(name: Sql): Sql {
  return sql`replace(replace(${name}, '%', '%25'), '/', '%2F')`
}
