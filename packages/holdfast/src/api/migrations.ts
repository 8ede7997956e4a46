import * as v from 'valibot'
import { allTables } from '../admin/tables/index.ts'
import { flag, resolveOptions } from '../core/validation/option-schemas.ts'
import { diffMigrations, printMigrations } from '../store/migrations/migration-runner.ts'
import { type AnyHoldfast, internalsOf } from './internals.ts'

const Options = v.object({ diff: v.optional(flag, false) })

/**
 * Returns the SQL of `hf.migrate()`, for teams with their own migration tool. Run it in one transaction.
 *
 * By default, the SQL is for an empty database, and the call uses no I/O. With `diff`, it upgrades the
 * connected database, and is empty if the tables are up to date. Nothing is changed in either case.
 *
 * @throws SCHEMA_REVISION with `diff`, if the tables are too new for this version
 * @example
 * ```ts
 * await writeFile('migrations/0007_holdfast.sql', await migrationSql(hf))
 * ```
 */
export async function migrationSql(
  hf: AnyHoldfast,
  options?: { readonly diff?: boolean | undefined },
): Promise<string> {
  const { store } = internalsOf('migrationSql', hf)
  const { diff } = resolveOptions('migrationSql', Options, options)
  const statements = diff ? await diffMigrations(store, allTables) : printMigrations(store, allTables)
  return statements.map((statement) => `${statement};\n`).join('')
}
