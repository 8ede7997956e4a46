/** All findings of one search, one for each kind of difference. */
import type { RaceFinding } from '../report/report.ts'

/** How many more schedules to run after finding wrong rows or errors. They may reveal related findings. */
const FURTHER_RUNS = 16
/**
 * The time limit for the `FURTHER_RUNS`, which are slow in large applications. A slow search gets more time:
 * if the finding took 25 seconds, the limit is another 25 seconds.
 */
const FURTHER_SECONDS = 10
/** If only returned values differ, the search continues for longer, because it may still find wrong rows. */
const HARMLESS_RUNS = 300
const HARMLESS_SECONDS = 30

interface SearchProgress {
  readonly runs: number
  readonly seconds: number
}

export class Findings {
  readonly #kinds = new Map<string, RaceFinding>()
  #first: SearchProgress | undefined
  #costly: SearchProgress | undefined

  /** Adds a finding. For each kind, only the finding with the fewest preemptions is kept. */
  add(finding: RaceFinding, at: SearchProgress): void {
    this.#first ??= at
    if (finding.difference?.costly !== false) this.#costly ??= at
    const kind = findingKindOf(finding)
    const known = this.#kinds.get(kind)
    if (known === undefined || finding.preemptions < known.preemptions)
      this.#kinds.set(kind, { ...finding, run: known?.run ?? finding.run })
  }

  /** Returns the findings, worst first: a violated invariant, wrong rows or errors, wrong returned values. */
  sorted(): RaceFinding[] {
    const weight = (finding: RaceFinding): number =>
      finding.violated ? 0 : finding.difference?.costly === false ? 2 : 1
    const all = [...this.#kinds.values()].sort(
      (a, b) =>
        weight(a) - weight(b) ||
        a.preemptions - b.preemptions ||
        (b.difference?.changes.length ?? 0) - (a.difference?.changes.length ?? 0) ||
        a.run - b.run,
    )
    return all.filter((finding, at) => at === 0 || !isCombination(finding, all))
  }

  /** True if the search has continued long enough after a finding. */
  isEnough(now: SearchProgress): boolean {
    if (this.#first === undefined) return false
    const [from, runs, seconds] =
      this.#costly === undefined
        ? [this.#first, HARMLESS_RUNS, HARMLESS_SECONDS]
        : [this.#costly, FURTHER_RUNS, FURTHER_SECONDS]
    return now.runs >= from.runs + runs || now.seconds >= from.seconds + Math.max(from.seconds, seconds)
  }
}

/** True if each difference of this finding also appears in a simpler finding. */
function isCombination(finding: RaceFinding, all: readonly RaceFinding[]): boolean {
  const partsOf = (one: RaceFinding): string[] => findingKindOf(one).split('; ')
  const parts = partsOf(finding)
  return parts.every((part) =>
    all.some((other) => partsOf(other).length < parts.length && partsOf(other).includes(part)),
  )
}

/** Returns a grouping key. Findings of the same kind differ only in their schedules and values. */
export function findingKindOf({ violated, deadlock, difference, anomaly }: RaceFinding): string {
  if (violated) return 'invariant'
  return deadlock === undefined ? (difference?.kind ?? anomaly) : 'deadlock'
}
