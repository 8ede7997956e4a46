/**
 * Adapts a recorded request, so that it works inside another test that stubs the logged-in user. Pure.
 *
 * Many suites log in by stubbing a function to return the user that the test has just inserted. The search runs the
 * tests again, pauses them, and sends its requests to the paused process. While such a stub is active, every request is
 * authenticated as the stubbed user. A request from another test then fails, because that user is not in its recorded
 * rows. So we replace the id of the request's own user with the stubbed id, both in the rows and in the request. This
 * avoids restarting the tests for each route.
 *
 * The recording does not show which ids came from a stub. So we replace the first primary key that the request used in
 * each table, preferring a key that the client did not send. Replacing too many ids is harmless, because each is
 * replaced everywhere. The search checks that the request still behaves as recorded.
 */
import { literalsOf } from '../../sql/format.ts'
import { bareName, type DatabaseState } from '../database-state.ts'
import type { BorrowedId, CrashScenario, HuntScenario, RecordedCall } from '../model.ts'
import { DISTINCTIVE_LENGTH, type PausedCall, renamedRequest, renamedState } from './own-test.ts'
import { sends } from './uses.ts'

/**
 * Plans which ids to replace, so that `call` can run inside another test. For example, the id of its user becomes the
 * id of the user whom that test has logged in.
 *
 * @param lender the request at which the other test is paused. The new ids come from the rows that it uses. For a table
 *   that it does not use, they come from the newest row.
 */
export function borrowedIdsOf(call: RecordedCall, lender: RecordedCall): BorrowedId[] {
  const theirs = firstKeysOf(lender)
  return firstKeysOf(call).map((own) => ({
    ...own,
    fromLast: theirs.find(({ table }) => table === own.table)?.fromLast ?? 0,
  }))
}

/** Returns the scenario with each of its `borrowedIds` replaced by the corresponding id from the paused test. */
export function withBorrowedIds<S extends HuntScenario | CrashScenario>(scenario: S, paused: PausedCall): S {
  const names = new Map(
    (scenario.borrowedIds ?? []).flatMap(({ value, table, column, fromLast }) => {
      const theirs = cellsOf(paused.state, table, column).at(-1 - fromLast)
      // The new id may already be in the recorded rows, for example that of a role which all tests share. Keep the old
      // id in that case, because two rows would otherwise have the same key.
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
 * For each table, returns one primary key that the call used, and the position of that row in the table. Every
 * occurrence of such a key will be replaced with the paused test's key at that position. A short key such as `1` is
 * therefore skipped, because it could also be a quantity.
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
