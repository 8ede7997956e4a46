/** Lists the suspected pairs that the tests cannot decide. A hunt is incomplete until each is closed or accepted. Pure. */
import { ANY_TABLE } from '../sql/accesses.ts'
import type { CachedPairResult } from './cache.ts'
import { idOf } from './identity.ts'
import type { Gap } from './model.ts'
import type { Pair } from './predict.ts'

export function gapsOf(results: ReadonlyMap<Pair, CachedPairResult>): Gap[] {
  const routesOf = ({ names }: Pair): string[] => [...names].sort()
  const gaps = [...results].flatMap(([own, result]): Gap[] => {
    const pair = routesOf(own)
    const label = `gap ${pair.join(' ')}`
    if (result.kind === 'unknown' || result.kind === 'untried') return []
    if (result.kind === 'doubtful') {
      const { reason, remedy = '' } = result
      return [{ id: idOf(label, []), pair, reason, remedy }]
    }
    // Branches of two routes can exclude each other, so one meeting of the routes is enough.
    const alike = [...results].filter(
      ([one]) => pair[0] !== pair[1] && String(routesOf(one)) === String(pair),
    )
    const met = [result, ...alike.map(([, one]) => one)].flatMap((one) => one.met ?? [])
    const cause = result.kind === 'apart' ? `: ${result.reason}` : ''
    return unmetTables(own, met).map((table) => ({
      id: idOf(label, table),
      pair,
      reason: `they did not meet on a row of ${table === ANY_TABLE ? 'any table' : table}${cause}`,
      remedy: 'call both on one row in one test',
    }))
  })
  return [...new Map(gaps.map((gap) => [gap.id, gap])).values()]
}

export function unmetTables({ mustMeet = [] }: Pair, met: readonly string[]): string[] {
  return mustMeet.filter((table) => !met.includes(table))
}
