import { PRERELEASE_TABLES } from '../../core/errors/error-table.ts'
import { migrations } from '../../migrations/index.ts'
import { pendingSteps } from '../../store/migrations/migration-runner.ts'
import type { Store } from '../../store/store.ts'
import { findSchemaVersion, type SchemaVersion } from '../../store/transaction/schema-check.ts'
import { findDroppedTables } from '../missing-tables.ts'
import { type DoctorFinding, note, ok, problem, warning } from './finding.ts'

/** Checks the schema version, and that all tables and steps of that version exist. */
export async function judgeSchema(store: Store): Promise<DoctorFinding[]> {
  const version = await findSchemaVersion(store)
  const pending = version.state === 'current' ? await pendingSteps(store, migrations) : []
  return [
    judgeVersion(version),
    ...pending.map(({ name }) => warning('schema', `${name} is unfinished`, 'run "holdfast migrate"')),
    ...(await findDroppedTables(store)).map((found) =>
      problem(
        'tables',
        found,
        'restore the table from a backup. Or, to start empty, run its statements from "holdfast migrate --print"',
      ),
    ),
  ]
}

function judgeVersion({
  found,
  needed,
  state,
  isHidden,
  isPrerelease,
  problem: reason = '',
}: SchemaVersion): DoctorFinding {
  const check = 'schema'
  const seen = `schema version ${found} of ${needed}`
  if (isPrerelease) return problem(check, seen, PRERELEASE_TABLES)
  switch (state) {
    case 'current':
      return ok(check, seen)
    case 'distributed':
    case 'unanchored':
      return problem(check, 'the tables are not safe on Citus', reason)
    case 'missing':
      if (isHidden)
        return problem(
          check,
          'row-level security hides the schema version',
          "disable it on Holdfast's tables",
        )
      return problem(check, "Holdfast's tables are missing", 'run "holdfast migrate", and check --schema')
    case 'older':
      return problem(
        check,
        seen,
        'this version needs the newer tables: run "holdfast migrate" before you deploy it',
      )
    case 'newer':
      return note(
        check,
        seen,
        'a newer version of Holdfast has migrated the tables; this version can still use them',
      )
    case 'unreadable':
      return problem(
        check,
        seen,
        'a newer version of Holdfast has migrated the tables, and this version cannot use them: upgrade this installation',
      )
  }
}
