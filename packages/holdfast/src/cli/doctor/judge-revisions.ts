import { type DroppedTables, describeDroppedTables, type Revision } from '../revisions.ts'
import { type DoctorFinding, note, ok, problem } from './finding.ts'

/** Checks the revisions of Holdfast's tables. At least one feature must be installed. */
export function judgeRevisions(revisions: readonly Revision[]): DoctorFinding[] {
  if (revisions.every((r) => r.state === 'missing')) {
    return [problem('schema', "Holdfast's tables are missing", 'run "holdfast migrate", and check --schema')]
  }
  return revisions.map(judge)
}

export function judgeDroppedTables(dropped: readonly DroppedTables[]): DoctorFinding[] {
  return dropped.map((part) =>
    problem(
      `tables-${part.capability}`,
      describeDroppedTables(part),
      `restore the missing tables from a backup. Or, to start empty, drop the other tables of "${part.capability}", delete its row in the revision table, and run "holdfast migrate"`,
    ),
  )
}

function judge({ capability, found, needed, state }: Revision): DoctorFinding {
  const check = `schema-${capability}`
  const seen = `${capability}: revision ${found} of ${needed}`
  switch (state) {
    case 'current':
      return ok(check, seen)
    case 'missing':
      return note(
        check,
        `${capability}: no tables`,
        'if your application needs these tables, run "holdfast migrate"',
      )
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
