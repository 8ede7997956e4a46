/**
 * Lets a request use the stub of another test. Pure.
 *
 * Many suites sign in by stubbing a function, so that it returns the user whom the test has just inserted. For a
 * search, the tests run again and are paused, and the paused process is called a *copy* of the application. A copy that
 * is paused in such a test treats every request as that user's. The request of another test then fails, because its
 * recorded rows do not have this user. It works if its own user gets the stubbed user's id, in the rows and in the
 * request. This saves a start of the tests for each route.
 *
 * The recording does not say which ids a stub has supplied. So for each table, the first primary key that the request
 * has used is renamed, preferably one that it has not sent itself. Renaming too many ids does no harm, because each is
 * renamed everywhere. The search checks that the request still behaves as recorded.
 */
import { literalsOf } from '../../sql/format.ts'
import { bareName, type DatabaseState } from '../database-state.ts'
import type { BorrowedId, CrashScenario, HuntScenario, RecordedCall } from '../model.ts'
import { DISTINCTIVE_LENGTH, type PausedCall, renamedRequest, renamedState } from './own-test.ts'
import { sends } from './uses.ts'

/**
 * Returns the ids of `call` to rename, so that the call can run in copies that are paused at `lender`, a request of
 * another test. Each id is replaced by that of the row which `lender` uses in the same table, or else of the newest
 * row.
 */
export function borrowedIdsOf(call: RecordedCall, lender: RecordedCall): BorrowedId[] {
  const theirs = firstKeysOf(lender)
  return firstKeysOf(call).map((own) => ({
    ...own,
    fromLast: theirs.find(({ table }) => table === own.table)?.fromLast ?? 0,
  }))
}

/** Returns the scenario with each of its `borrowedIds` replaced by the id from the paused test. */
export function withBorrowedIds<S extends HuntScenario | CrashScenario>(scenario: S, paused: PausedCall): S {
  const names = new Map(
    (scenario.borrowedIds ?? []).flatMap(({ value, table, column, fromLast }) => {
      const theirs = cellsOf(paused.state, table, column).at(-1 - fromLast)
      // If the recorded rows have the new id too, as with a seeded role, renaming would give two rows the same key.
      return theirs && !cellsOf(scenario.state, table, column).includes(theirs)
        ? [[value, theirs] as const]
        : []
    }),
  )
  const after = 'after' in scenario &&
    scenario.after !== undefined && { after: renamedState(scenario.after, names) }
  return {
    ...scenario,
    ...after,
    actions: scenario.actions.map(({ login: _, request, ...action }) => ({
      ...action,
      request: request && renamedRequest(request, names),
    })),
    state: renamedState(scenario.state, names),
  }
}

/**
 * For each table, returns one primary key that the call has used, with the position of its row. Skips short keys, which
 * could equal other values by accident and so cannot be renamed safely.
 */
function firstKeysOf(call: RecordedCall): BorrowedId[] {
  const { state, statements } = call
  if (state === undefined) return []
  const values = statements
    .flatMap(({ text, values }) => [...values.flat(), ...literalsOf(text).map((one) => one.slice(1, -1))])
    .map(String)
  const used = [...new Set(values)].filter(({ length }) => length >= DISTINCTIVE_LENGTH)
  return Object.keys(state.tables).flatMap((table) => {
    const column = state.catalog?.primaryKeys.find((key) => key.table === bareName(table))?.column
    if (column === undefined) return []
    const cells = cellsOf(state, table, column)
    const keys = used.filter((one) => cells.includes(one))
    const value = keys.find((key) => !sends(call, key)) ?? keys[0]
    return value === undefined
      ? []
      : { value, table, column, fromLast: cells.length - 1 - cells.indexOf(value) }
  })
}

function cellsOf({ tables }: DatabaseState, table: string, column: string): (string | null | undefined)[] {
  const { columns = [], rows = [] } = tables[table] ?? {}
  const at = columns.findIndex((one) => one === column || one === `"${column}"`)
  return rows.map((row) => row[at])
}
