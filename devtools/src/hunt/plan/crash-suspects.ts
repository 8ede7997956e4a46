/**
 * Chooses the recorded requests to check for crashes, and what each check needs from the recording. Pure.
 *
 * A crash between two commits of a request can leave the request half done. The check looks for the harm by sending the
 * requests that followed it in its test.
 */

import { changedTables, type DatabaseState, rowsOnlyIn } from '../database-state.ts'
import type { CrashScenario, RecordedCall } from '../model.ts'
import { grouped, kindOf, pathOf, varied } from '../record/calls.ts'
import type { Conflict } from './conflicts.ts'
import { actionOf } from './scenario.ts'

/**
 * A crash check is planned and reported like a conflict between two routes, with this text as the second route's name.
 */
export const CRASH = 'a crash'

/**
 * How many requests with the same SQL are checked. One is not enough, because damage only shows if a later request
 * depends on the missing write. For example, the first user that a test registers may never sign in.
 */
const CALLS_MAX = 6
const LATER_MAX = 30
const CREDENTIAL_HEADER = /cookie|authorization|token/
const MIN_TOKEN_LENGTH = 16

export function crashSuspects(calls: readonly RecordedCall[]): Conflict[] {
  const suspects = calls.filter(({ request, status, commits }) => request && status < 400 && commits > 1)
  return [...grouped(suspects, kindOf)].map(([kind, all]) => ({
    id: `crash ${kind}`,
    relation: 'crash',
    suspicion: 'writes twice',
    pair: [all[0]?.name ?? '', CRASH],
    routes: [...new Set(all.map(({ name }) => name))],
    examples: varied(all, pathOf, CALLS_MAX).map((call) => [call, call]),
  }))
}

export function crashScenarioOf(call: RecordedCall, calls: readonly RecordedCall[]): CrashScenario {
  const state = call.state as DatabaseState
  const following = followersOf(call, calls)
  const after = following[0]?.state
  /** Lists the rows of `now` that have changed since the request began, by table and first column (usually the id). */
  const changedIn = (now = state): string[] =>
    changedTables(now, state).flatMap((table) =>
      [...rowsOnlyIn(now, state, table), ...rowsOnlyIn(state, now, table)].map(([key]) => `${table} ${key}`),
    )
  const own = new Set(changedIn(after))
  // Find the first later request that no longer sees any of this request's changes. The tests must have reset the
  // database by then, so a crash cannot affect that request or any after it.
  const end = following.findIndex((one) => !changedIn(one.state).some((row) => own.has(row)))
  const later = following
    .slice(0, end < 0 ? undefined : end)
    .filter(({ request, obstacles, statements }) => request && obstacles.size === 0 && statements.length > 0)
  return {
    actions: [actionOf(call, calls), ...later.map((one) => actionOf(one, calls))],
    atMs: call.atMs,
    state,
    after: later.length === 0 ? undefined : after,
    sessions: sessionTablesOf(calls),
  }
}

/** Returns the tables in which a request has stored a value that a later request sends as its credentials. */
function sessionTablesOf(calls: readonly RecordedCall[]): string[] {
  const headers = calls.flatMap(({ request }) => Object.entries(request?.headers ?? {}))
  const sent = [
    ...new Set(headers.flatMap(([name, value]) => (CREDENTIAL_HEADER.test(name) ? value : []))),
  ].join()
  const isSent = (value: string | null): boolean =>
    value !== null && value.length >= MIN_TOKEN_LENGTH && sent.includes(value)
  const tables = calls.flatMap((call) => {
    const before = call.state
    const after = followersOf(call, calls)[0]?.state
    if (before === undefined || after === undefined || call.commits === 0) return []
    return Object.keys(after.tables).filter((name) => rowsOnlyIn(after, before, name).flat().some(isSent))
  })
  return [...new Set(tables)]
}

function followersOf(call: RecordedCall, calls: readonly RecordedCall[]): RecordedCall[] {
  const database = call.database?.target.database
  return calls
    .filter(({ id, script }) => id > call.id && script === call.script)
    .filter((one) => one.state !== undefined && (one.database?.target.database ?? database) === database)
    .slice(0, LATER_MAX)
}
