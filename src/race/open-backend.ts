import type { RaceBackend } from './backend.ts'
import { openPgBackend } from './pg-backend.ts'
import type { Race, ResolvedOptions } from './race.ts'
import type { Trial } from './remedy/propose.ts'
import { sqliteOf } from './sqlite/handle.ts'
import { openSqliteBackend } from './sqlite/sqlite-backend.ts'

/** Opens the race's database and intercepts its driver until the backend's `end` is called. */
export async function openRaceBackend(
  race: Race,
  options: ResolvedOptions,
  trial?: Trial,
): Promise<RaceBackend> {
  const sqlite = sqliteOf(race)
  return sqlite === undefined
    ? openPgBackend(race, options, trial?.rewriter)
    : openSqliteBackend(race, sqlite.open(), { ...options, trial })
}
