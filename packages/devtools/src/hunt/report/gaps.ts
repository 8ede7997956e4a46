/** Lists the conflicts that the tests cannot decide. A hunt is incomplete until each is closed or accepted. Pure. */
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
      // Branches of two routes can exclude each other, so one meeting of the routes is enough.
      // One rival is enough for a write that overwrites others.
      const rivals = all.filter(
        (one) =>
          conflict.isOverwrite && one.conflict.isOverwrite && one.conflict.pair[0] === conflict.pair[0],
      )
      const hasMet = [...alike, ...rivals].some((one) => one.result.met?.includes(table))
      const isLesser = alike.some((one) => one.conflict.split && bySuspicion(one.conflict, conflict) < 0)
      const reason = `they did not meet on a row of ${table === ANY_TABLE ? 'any table' : table}: ${result.reason}`
      return hasMet || isLesser
        ? []
        : [{ id: idOf(label, table), pair, reason, remedy: 'call both on one row in one test' }]
    }),
  )
  return [...new Map(gaps.map((gap) => [gap.id, gap])).values()]
}
