import type { ListedWork, WorkGroup } from '../../admin/model/work-items.ts'
import { plural } from '../../core/text/plural.ts'
import { printAge } from '../../core/text/print-age.ts'
import { hasEnded, WORK_STATES } from '../../work/rows/states.ts'
import { truncateToLine } from './one-line.ts'

/**
 * Prints the details that distinguish the items. An extra line explains an item's state only if it is waiting
 * or something is wrong.
 */
export function printWorkList(work: readonly ListedWork[], nowMs: number): string[] {
  return work.flatMap(
    ({ id, name, state, key, attempts, durationMs, startedAtMs, dueAtMs, inputStart, ...item }) => {
      const facts = [
        key !== null && `key ${key}`,
        attempts > 0 && plural(attempts, 'attempt'),
        durationMs !== null && `${state === 'running' ? 'running for' : 'took'} ${printAge(durationMs)}`,
        dueAtMs !== null && dueAtMs > nowMs && `next in ${printAge(dueAtMs - nowMs)}`,
        inputStart?.text != null && `input ${inputStart.text}`,
      ].filter(Boolean)
      const reason = item.problem ?? (state === 'waiting' ? item.why : null)
      return [
        `${id}  ${name}  ${state}  ${printAge(Math.max(0, nowMs - startedAtMs))}`,
        ...(facts.length === 0 ? [] : [`  ${truncateToLine(facts.join(', '), 78)}`]),
        ...(reason === null ? [] : [`  ${truncateToLine(reason, 200)}`]),
      ]
    },
  )
}

/** Returns one line with the number of items per state, and the age of the oldest unfinished one. */
export function printWorkCounts(groups: readonly WorkGroup[], noun: string): string {
  const counts = WORK_STATES.flatMap((state) => {
    const n = groups.reduce((sum, group) => sum + (group.state === state ? group.count.value : 0), 0)
    return n === 0 ? [] : [`${n} ${state}`]
  })
  const ages = groups.filter(({ state }) => !hasEnded(state)).map(({ oldestAgeMs }) => oldestAgeMs)
  if (ages.length > 0) counts.push(`the oldest unfinished is ${printAge(Math.max(...ages))} old`)
  return counts.join(', ') || `no ${noun}s`
}
