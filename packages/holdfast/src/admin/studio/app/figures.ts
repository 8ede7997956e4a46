import { useEffect, useState } from 'preact/hooks'
import type { Count, Now, SagaWait } from '../../api/model.ts'
import { sum } from './format.ts'

export type Figures = ReturnType<typeof statsOf>

const SAMPLES_MAX = 100

/** Computes the numbers for the overview. A number is null if its tables are missing or cannot be read. */
export function statsOf({ sagas, outboxes, queueGroups, parked, deadLetters, twoPhase, conflicts }: Now) {
  const exactly = (value: number): Count => ({ value, isCapped: false })
  const waitingFor = (wait: SagaWait) =>
    sagas && sum(sagas.groups.filter(({ waitsFor }) => waitsFor === wait).map(({ count }) => count))
  const ages = [...(outboxes ?? []), ...(queueGroups ?? []), ...(parked ?? [])].map(
    ({ oldestAgeMs }) => oldestAgeMs,
  )
  return {
    lagMs: (outboxes ?? queueGroups ?? parked) && exactly(Math.max(0, ...ages)),
    deadLetters: deadLetters?.total ?? null,
    stuck: waitingFor('operator'),
    retrying: waitingFor('retry'),
    // A transaction can count as both `open` and `prepared`, so the sum could be too high. Show the larger
    // count as a lower bound.
    inDoubt: twoPhase && {
      value: Math.max(twoPhase.open, twoPhase.prepared),
      isCapped: twoPhase.open > 0 && twoPhase.prepared > 0,
    },
    conflicts,
  }
}

/** Records the overview's numbers over time while the page is open. The database has no such history. */
export function useHistory(now: Now | undefined): readonly Figures[] {
  const [history, setHistory] = useState<readonly Figures[]>([])
  useEffect(() => {
    if (now !== undefined) setHistory((earlier) => [...earlier, statsOf(now)].slice(-SAMPLES_MAX))
  }, [now])
  return history
}
