/** Writes the SQL of Holdfast's tables, and its rules for errors, for the Python package. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { PRERELEASE_TABLES } from '../src/core/errors/error-table.ts'
import { migrations } from '../src/migrations/index.ts'
import { OUTAGES_BEFORE_HANDLER } from '../src/participant/outage.ts'
import { LOSSES_MAX, STORE_FAILURES } from '../src/primitives/callback/blame.ts'
import { createStore } from '../src/store/create-store.ts'
import { REFUSAL_STATES, TOO_SLOW_STATES } from '../src/store/engine/server-refusal.ts'
import { concurrentIndexes } from '../src/store/migrations/concurrent-index.ts'
import { finalSql, preludeSql, versionSql } from '../src/store/migrations/migration-sql.ts'
import { scriptSql } from '../src/store/migrations/print-migrations.ts'
import { hasAddedColumnSql } from '../src/store/migrations/sqlite-columns.ts'
import { PostgresEngine } from '../src/store/postgres/postgres-engine.ts'
import { SQL_STATES, translatePostgresError } from '../src/store/postgres/postgres-errors.ts'
import { SqliteEngine } from '../src/store/sqlite/sqlite-engine.ts'
import { HAS_CITUS, placementProblemSql } from '../src/store/transaction/citus-placement.ts'
import { isPrereleaseSql } from '../src/store/transaction/schema-check.ts'
import { root } from './tool.mjs'

/**
 * `versions` has a list of statements for each schema version, each with the condition under which it is skipped.
 * Python replaces the schema's name.
 */
function describe(store) {
  return {
    prelude: preludeSql(store),
    versions: migrations.map((migration) =>
      versionSql(store, migration).map((text) => ({ text, unless: hasAddedColumnSql(text) ?? null })),
    ),
    final: finalSql(store),
    indexes: concurrentIndexes(store, migrations).map(({ name, isDone, statements }) => ({
      name,
      is_done: isDone,
      statements,
    })),
    script: scriptSql(store, migrations),
    is_prerelease: isPrereleaseSql(store),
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
  const code = state.padEnd(5, '0') // a class has only two characters, and the server always sends five
  const error = Object.assign(new Error('relation "holdfast_schema"'), { code, severity: 'ERROR' })
  return translatePostgresError(error, 'statement').code
}
write('errors.json', {
  postgres: Object.fromEntries(SQL_STATES.map((state) => [state, codeOf(state)])),
  outages: [...STORE_FAILURES],
  outages_before_handler: OUTAGES_BEFORE_HANDLER,
  refusals: REFUSAL_STATES,
  too_slow: TOO_SLOW_STATES,
  losses_max: LOSSES_MAX,
  prerelease_tables: PRERELEASE_TABLES,
})

function write(name, content) {
  const file = join(root, 'clients/python/src/holdfast_client', name)
  const text = `${JSON.stringify(content, null, 2)}\n`
  if (!existsSync(file) || readFileSync(file, 'utf8') !== text) writeFileSync(file, text)
}
