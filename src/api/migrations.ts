import * as v from 'valibot'
import { flag, resolveOptions } from '../core/validation/option-schemas.ts'
import { migrations } from '../migrations/index.ts'
import { printMigrations } from '../store/migrations/print-migrations.ts'
import { type AnyHoldfast, internalsOf } from './internals.ts'

const Options = v.object({ outsideTransaction: v.optional(flag, false) })

/**
 * Returns the SQL of `hf.migrate()`, for teams with their own migration tool. Run it in one transaction.
 *
 * The SQL upgrades a database from any schema version, and does nothing if it runs again. The call uses no I/O.
 * With `outsideTransaction`, it returns the statements that build the indexes of large tables concurrently, which
 * are none on SQLite. Run those afterwards, one statement at a time.
 *
 * If a table is locked for about a second, the SQL fails without a change. On SQLite, a script cannot skip a
 * column that exists, so it copies each table that gains one, and fails without a change if a later release
 * has added columns to those tables.
 *
 * @throws CONFIG_INVALID if an argument or option is invalid
 * @example
 * ```ts
 * await writeFile('migrations/0007_holdfast.sql', await migrationSql(hf))
 * ```
 */
export async function migrationSql(
  hf: AnyHoldfast,
  options?: {
    /** Returns only the steps that cannot run in a transaction. Default false. */
    readonly outsideTransaction?: boolean | undefined
  },
): Promise<string> {
  const { store } = internalsOf('migrationSql', hf)
  const { outsideTransaction } = resolveOptions('migrationSql', Options, options)
  return printMigrations(store, migrations, outsideTransaction)
}
