import type { Count, FailureGroup, Overview } from '../../admin/model.ts'
import { sum } from './format.ts'

export type Figures = ReturnType<typeof statsOf>

/** Computes the numbers for the overview. A number is null if its tables are missing or cannot be read. */
export function statsOf({
  lags,
  failing,
  outboxes,
  queueGroups,
  parked,
  failures,
  twoPhase,
  conflicts,
}: Overview) {
  const exactly = (value: number): Count => ({ value, isCapped: false })
  const failuresOf = (wanted: FailureGroup['kind']) => {
    const total =
      failures && sum(failures.groups.filter(({ kind }) => kind === wanted).map(({ count }) => count))
    return total && { value: total.value, isCapped: total.isCapped || (failures.hasMore && total.value > 0) }
  }
  return {
    lagMs: (outboxes ?? queueGroups ?? parked) && exactly(lags[0]?.lagMs ?? 0),
    deadLetters: failuresOf('dead-letters'),
    work: failuresOf('work'),
    retrying: failing?.retrying ?? null,
    // A transaction can count as both `open` and `prepared`, so the sum could be too high. Show the larger
    // count as a lower bound.
    inDoubt: twoPhase && {
      value: Math.max(twoPhase.open, twoPhase.prepared),
      isCapped: twoPhase.open > 0 && twoPhase.prepared > 0,
    },
    conflicts,
  }
}

/** True if the store shows no lag, but events may be waiting in a broker, which the studio cannot see. */
export function isLagUnknown({ lags, hasBrokerConsumers }: Overview): boolean {
  return hasBrokerConsumers && lags.length === 0
}
