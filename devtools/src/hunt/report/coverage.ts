/** Says which of the recorded calls were searched, and why the others were not. Pure. */

import type { RecordedCall } from '../model.ts'
import type { Conflict } from '../plan/conflicts.ts'
import { grouped, kindOf } from '../record/calls.ts'
import type { ConflictResult } from '../search/cache.ts'

export interface CallCoverage {
  readonly name: string
  readonly recorded: number
  readonly searched: number
  /** The number of calls that were not searched, for each reason. */
  readonly leftOut: Readonly<Record<string, number>>
}

export const NO_SQL = 'no SQL'
const SEARCHED = 'searched'
/**
 * The label for each kind of search result. If a call took part in several searches, the first matching label is used.
 */
export const STATES = {
  searched: SEARCHED,
  unknown: 'no verdict',
  untried: 'not finished in time',
  doubtful: 'behind a lock in memory',
  clean: 'same statements as another call',
  apart: 'incompatible rows',
}

export function coverageOf(
  calls: readonly RecordedCall[],
  results: ReadonlyMap<Conflict, ConflictResult>,
): CallCoverage[] {
  const states = new Set<string>()
  for (const [{ examples, relation }, { kind, searched = [] }] of results)
    for (const [at, example] of relation === 'crash' ? [] : examples.entries())
      for (const { id } of example) states.add(`${id} ${searched.includes(at) ? SEARCHED : kind}`)
  const stateOf = ({ id }: RecordedCall) =>
    Object.entries(STATES).find(([state]) => states.has(`${id} ${state}`))?.[1]
  const suspected = new Set(
    [...results.keys()].flatMap(({ relation, routes }) => (relation === 'crash' ? [] : routes)),
  )
  const kinds = new Set(calls.filter(stateOf).map(kindOf))
  const represented = new Set(calls.filter(stateOf).map(({ name }) => name))
  const reasonOf = (call: RecordedCall): string => {
    if (call.statements.length === 0) return NO_SQL
    if (call.status >= 400) return call.status < 500 ? 'refused' : 'failed'
    // This call was not searched itself, but it still counts as covered in two cases:
    // - Another call with the same SQL was searched.
    // - Its route can only race in shared code, which was searched through another route.
    const isCovered = kinds.has(kindOf(call)) || (suspected.has(call.name) && !represented.has(call.name))
    return isCovered ? STATES.clean : 'no conflict suspected'
  }
  return [...grouped(calls, ({ name }) => name)].map(([name, all]) => {
    const counts = [...grouped(all, (call) => stateOf(call) ?? reasonOf(call))].map(
      ([text, some]) => [text, some.length] as const,
    )
    const { [SEARCHED]: searched = 0, ...leftOut } = Object.fromEntries(counts)
    return { name, recorded: all.length, searched, leftOut }
  })
}
