/** Writes the SQL of Holdfast's tables for the Python package, from the built definitions. */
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
const file = join(root, 'clients/python/src/holdfast_client/tables.json')
const text = `${JSON.stringify(tables, null, 2)}\n`
if (!existsSync(file) || readFileSync(file, 'utf8') !== text) writeFileSync(file, text)
