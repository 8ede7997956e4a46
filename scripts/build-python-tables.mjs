/** Writes the SQL of Holdfast's tables for the Python package, from the built definitions. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { root } from './tool.mjs'

const built = (path) => import(pathToFileURL(join(root, 'packages/holdfast/dist', path)).href)
const { allTables } = await built('admin/tables/index.js')
const { planMigration, printMigrations } = await built('store/migrations/migration-runner.js')
const { revokeDefaultGrants } = await built('store/migrations/private-schema.js')
const { createStore } = await built('store/create-store.js')
const { PostgresEngine } = await built('store/postgres/postgres-engine.js')
const { SqliteEngine } = await built('store/sqlite/sqlite-engine.js')

/** `capabilities` has a list of statements for each revision. Python replaces the schema's name. */
function describe(store) {
  const afterFirst = revokeDefaultGrants(store)
  const frame = printMigrations(store, [])
  const table = `${store.schema === undefined ? '' : `"${store.schema}".`}"${store.tableName('revision')}"`
  const revisionsOf = (set) =>
    planMigration(store, set, 0).map(({ capability, revision, statements }, i) => [
      ...statements,
      `insert into ${table} (capability, revision, readable_from) values ('${capability}', ${revision}, ${set.migrations[i].readableFrom}) on conflict (capability) do update set revision = excluded.revision, readable_from = excluded.readable_from`,
    ])
  return {
    before: frame.slice(0, frame.length - afterFirst.length),
    capabilities: Object.fromEntries(allTables.map((set) => [set.capability, revisionsOf(set)])),
    afterFirst,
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
