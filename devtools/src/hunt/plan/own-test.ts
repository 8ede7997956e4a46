/**
 * Adapts a recorded scenario, so that its first request can be replayed inside its own test. Pure.
 *
 * The search runs the tests a second time, and that run may generate different ids. If a stub, a signing key or a cache
 * depends on the new values, the recorded request and rows no longer work. The search then pauses the test just before
 * that request, and uses the request and rows of the second run instead.
 *
 * The scenario's other requests are rewritten to use the new ids. Old and new ids are matched by position, because both
 * runs insert their rows in the same order.
 */
import type { DatabaseState } from '../database-state.ts'
import { type Action, type CrashScenario, digest, type HttpRequest, type HuntScenario } from '../model.ts'
import { segmentsOf } from '../protocols/requests.ts'
import { credentialHeaders } from '../record/credentials.ts'

/** The request at which the second run of the tests is paused. The application has not received it. */
export interface PausedCall {
  readonly request: HttpRequest
  /** The rows before the request. */
  readonly state: DatabaseState
  readonly atMs: number
}

/**
 * A value shorter than this, such as a quantity of 1, can equal an id by accident, so it is replaced only in URL paths.
 */
export const DISTINCTIVE_LENGTH = 6

export function inOwnTest<S extends HuntScenario | CrashScenario>(scenario: S, paused: PausedCall): S {
  const recorded = scenario.actions[0].request as HttpRequest
  const names = new Map([
    ...renamedCells(scenario.state, paused.state),
    ...renamedParts(recorded, paused.request),
  ])
  const actionOf = ({ login: _, request, ...action }: Action): Action => ({
    ...action,
    request:
      digest(request ?? '') === digest(recorded) ? paused.request : request && renamedRequest(request, names),
  })
  const after = 'after' in scenario &&
    scenario.after !== undefined && { after: renamedState(scenario.after, names) }
  return {
    ...scenario,
    ...after,
    actions: scenario.actions.map(actionOf),
    state: paused.state,
    atMs: paused.atMs,
  }
}

type Renaming = readonly [recorded: string, now: string]

/**
 * Pairs each recorded value with the value in the same cell of the second run, if they differ. Rows are matched from
 * the end of each table, because the second run may begin with rows that the recording has left behind.
 */
function renamedCells(recorded: DatabaseState, now: DatabaseState): Renaming[] {
  return Object.entries(recorded.tables).flatMap(([name, { rows }]) => {
    const present = now.tables[name]?.rows ?? []
    return rows.flatMap((row, at) => {
      const other = present[present.length - rows.length + at] ?? []
      return row.flatMap((value, column) => pairOf(value, other[column]))
    })
  })
}

function renamedParts(recorded: HttpRequest, now: HttpRequest): Renaming[] {
  const segments = segmentsOf(now.url)
  return [
    ...segmentsOf(recorded.url).flatMap((segment, at) => pairOf(segment, segments[at])),
    ...Object.entries(credentialHeaders(recorded)).flatMap(([name, value]) =>
      pairOf(value, now.headers[name]),
    ),
  ]
}

function pairOf(recorded: string | null, now: string | null | undefined): Renaming[] {
  return recorded && now && recorded !== now ? [[recorded, now]] : []
}

export function renamedRequest(
  { url, headers, body, ...rest }: HttpRequest,
  names: ReadonlyMap<string, string>,
): HttpRequest {
  const distinctive = [...names]
    .filter(([old]) => old.length >= DISTINCTIVE_LENGTH)
    .sort(([a], [b]) => b.length - a.length)
  const renamed = (text: string): string =>
    distinctive.reduce((result, [old, now]) => result.replaceAll(old, () => now), text)
  return {
    ...rest,
    url: renamed(url).replace(/(?<=\/)\d+(?=$|[/?])/g, (id) => names.get(id) ?? id),
    headers: Object.fromEntries(Object.entries(headers).map(([name, value]) => [name, renamed(value)])),
    body: renamed(body),
  }
}

export function renamedState(state: DatabaseState, names: ReadonlyMap<string, string>): DatabaseState {
  const renamed = (value: string | null) =>
    value !== null && value.length >= DISTINCTIVE_LENGTH ? (names.get(value) ?? value) : value
  const tables = Object.entries(state.tables).map(([name, table]) => [
    name,
    { ...table, rows: table.rows.map((row) => row.map(renamed)) },
  ])
  return { ...state, tables: Object.fromEntries(tables) }
}
