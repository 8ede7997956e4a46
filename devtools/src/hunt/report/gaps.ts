/**
 * Lists the coverage *gaps*: possible races that the hunt cannot check with the existing tests, usually because no test
 * runs both routes on the same row. A hunt is incomplete until the user has added a test for each gap, or has accepted
 * it. Pure.
 */
import { ANY_TABLE } from '../../sql/accesses.ts'
import type { Gap } from '../model.ts'
import { bySuspicion, type Conflict } from '../plan/conflicts.ts'
import { grouped } from '../record/calls.ts'
import type { ConflictResult } from '../search/cache.ts'
import { idOf } from '../search/findings/identity.ts'

export function gapsOf(results: ReadonlyMap<Conflict, ConflictResult>): Gap[] {
  const all = [...results].map(([conflict, result]) => ({
    conflict,
    result,
    pair: [...conflict.pair].sort(),
  }))
  const gaps = [...grouped(all, ({ pair }) => String(pair)).values()].flatMap((alike) =>
    alike.flatMap(({ conflict, result, pair }): Gap[] => {
      const label = `gap ${pair.join(' ')}`
      if (result.kind === 'doubtful')
        return [{ id: idOf(label, []), pair, reason: result.reason, remedy: result.remedy ?? '' }]
      const table = conflict.split?.first.table
      if (result.kind !== 'apart' || table === undefined || pair[0] === pair[1]) return []
      // These two calls used different rows, so they tested nothing. That is not a gap if other calls of the same
      // routes did share a row of this table, because some code paths can never meet on one row. If a write was tested
      // for lost updates against several routes, it is enough that one of them shared a row with it.
      const rivals = all.filter(
        (one) =>
          conflict.isOverwrite && one.conflict.isOverwrite && one.conflict.pair[0] === conflict.pair[0],
      )
      const hasMet = [...alike, ...rivals].some((one) => one.result.met?.includes(table))
      const isLesser = alike.some((one) => one.conflict.split && bySuspicion(one.conflict, conflict) < 0)
      const reason = `the two calls never used the same row of ${table === ANY_TABLE ? 'any table' : table}: ${result.reason}`
      return hasMet || isLesser
        ? []
        : [{ id: idOf(label, table), pair, reason, remedy: 'add a test that calls both on the same row' }]
    }),
  )
  return [...new Map(gaps.map((gap) => [gap.id, gap])).values()]
}
