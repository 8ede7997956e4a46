/** Says which of the recorded calls were searched, and why the others were not. Pure. */
import type { CachedPairResult } from '../cache.ts'
import { CRASH } from '../crash/suspects.ts'
import type { RecordedCall } from '../model.ts'
import { grouped, kindOf, type Pair } from '../predict.ts'

export interface CallCoverage {
  readonly name: string
  readonly recorded: number
  readonly searched: number
  /** The number of calls that were not searched, for each reason. */
  readonly leftOut: Readonly<Record<string, number>>
}

const SEARCHED = 'searched'
/** A call can be in several pairs. The first of these texts that applies describes it. */
export const STATES = {
  searched: SEARCHED,
  unknown: 'no verdict',
  untried: 'not finished in time',
  doubtful: 'behind a lock in memory',
  clean: 'same SQL as another call',
  apart: 'incompatible rows',
}

export function coverageOf(
  calls: readonly RecordedCall[],
  results: ReadonlyMap<Pair, CachedPairResult>,
): CallCoverage[] {
  const states = new Set<string>()
  for (const [{ variants, names }, result] of results)
    for (const [at, variant] of names[1] === CRASH ? [] : variants.entries()) {
      const own = result.variants?.[at] ?? result
      for (const { id } of variant)
        states.add(`${id} ${own.kind === 'clean' && own.runs > 0 ? SEARCHED : own.kind}`)
    }
  const stateOf = ({ id }: RecordedCall) =>
    Object.entries(STATES).find(([state]) => states.has(`${id} ${state}`))?.[1]
  const suspected = new Set(calls.filter(stateOf).map(kindOf))
  const reasonOf = (call: RecordedCall): string => {
    if (call.statements.length === 0) return 'no SQL'
    if (call.status >= 400) return call.status < 500 ? 'refused' : 'failed'
    return suspected.has(kindOf(call)) ? 'same SQL as another call' : 'no conflict suspected'
  }
  return [...grouped(calls, ({ name }) => name)].map(([name, all]) => {
    const counts = [...grouped(all, (call) => stateOf(call) ?? reasonOf(call))].map(
      ([text, some]) => [text, some.length] as const,
    )
    const { [SEARCHED]: searched = 0, ...leftOut } = Object.fromEntries(counts)
    return { name, recorded: all.length, searched, leftOut }
  })
}
