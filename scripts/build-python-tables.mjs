/** Writes the SQL of Holdfast's tables, and its rules for errors, for the Python package, from the built definitions. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { root } from './tool.mjs'

const built = (path) => import(pathToFileURL(join(root, 'packages/holdfast/dist', path)).href)
const { migrations } = await built('admin/tables/index.js')
const { finalSql, preludeSql, versionSql } = await built('store/migrations/migration-sql.js')
const { HAS_CITUS, placementProblemSql } = await built('store/transaction/citus-placement.js')
const { createStore } = await built('store/create-store.js')
const { PostgresEngine } = await built('store/postgres/postgres-engine.js')
const { SqliteEngine } = await built('store/sqlite/sqlite-engine.js')
const { SQL_STATES, translatePostgresError } = await built('store/postgres/postgres-errors.js')
const { LOSSES_MAX, STORE_FAILURES, TOO_SLOW_STATES } = await built('primitives/callback/blame.js')
const { OUTAGES_BEFORE_HANDLER } = await built('workflows/participant/outage.js')

/** `versions` has a list of statements for each schema version. Python replaces the schema's name. */
function describe(store) {
  return {
    prelude: preludeSql(store),
    versions: migrations.map((migration) => versionSql(store, migration)),
    final: finalSql(store),
    ...(store.schema && { has_citus: HAS_CITUS, placement_problem: placementProblemSql(store) }),
  }
}

const never = () => {
  throw new Error('this store only generates SQL')
}
const tables = {
  postgres: describe(createStore(new PostgresEngine({ connect: never }), { schema: '@schema@' })),
  sqlite: describe(createStore(new SqliteEngine({ open: never }))),
}
write('tables.json', tables)

/** Python translates only the errors of Holdfast's statements, so a missing table is one of Holdfast's. */
function codeOf(state) {
  const error = Object.assign(new Error('relation "holdfast_schema"'), { code: state, severity: 'ERROR' })
  return translatePostgresError(error, 'statement').code
}
write('errors.json', {
  postgres: Object.fromEntries(SQL_STATES.map((state) => [state, codeOf(state)])),
  outages: [...STORE_FAILURES],
  outages_before_handler: OUTAGES_BEFORE_HANDLER,
  too_slow: TOO_SLOW_STATES,
  losses_max: LOSSES_MAX,
})

function write(name, content) {
  const file = join(root, 'clients/python/src/holdfast_client', name)
  const text = `${JSON.stringify(content, null, 2)}\n`
  if (!existsSync(file) || readFileSync(file, 'utf8') !== text) writeFileSync(file, text)
}
