import type { SagaGroup, SagaSummary } from '../../admin/api/model/sagas.ts'
import { printAge } from '../../core/text/print-age.ts'
import { hasEnded, SAGA_STATES } from '../../workflows/saga/journal/states.ts'
import { truncateToLine } from './one-line.ts'

export function printSagaList(sagas: readonly SagaSummary[], nowMs: number): string[] {
  return sagas.flatMap((saga) => [
    `${saga.id}  ${saga.name}  ${saga.state}  ${printAge(Math.max(0, nowMs - saga.startedAtMs))}`,
    `  ${truncateToLine(saga.why, 200)}`,
  ])
}

/** Returns one line with the number of sagas per state, and the age of the oldest unfinished saga. */
export function printSagaCounts(groups: readonly SagaGroup[]): string {
  const counts = SAGA_STATES.flatMap((state) => {
    const n = groups.reduce((sum, group) => sum + (group.state === state ? group.count.value : 0), 0)
    return n === 0 ? [] : [`${n} ${state}`]
  })
  const ages = groups.filter(({ state }) => !hasEnded(state)).map(({ oldestAgeMs }) => oldestAgeMs)
  if (ages.length > 0) counts.push(`the oldest unfinished is ${printAge(Math.max(...ages))} old`)
  return counts.join(', ') || 'no sagas'
}
