/** All findings of one search, one for each kind of difference. */
import type { RaceFinding } from './report.ts'

/** After a costly finding the search goes on for so many runs, since other differences may lie next to it. */
const FURTHER_RUNS = 16
/** In a large application a run takes seconds: then the search goes on for as long as it took so far, or this. */
const FURTHER_SECONDS = 10
/** A difference in returned values alone may hide a costly one, so the search goes on for longer. */
const HARMLESS_RUNS = 300
const HARMLESS_SECONDS = 30

interface Found {
  readonly runs: number
  readonly seconds: number
}

export class Findings {
  readonly #kinds = new Map<string, RaceFinding>()
  #first: Found | undefined
  #costly: Found | undefined

  /** Keeps the one with the fewest preemptions of each kind. */
  add(finding: RaceFinding, at: Found): void {
    this.#first ??= at
    if (finding.difference?.costly !== false) this.#costly ??= at
    const kind = findingKindOf(finding)
    const known = this.#kinds.get(kind)
    if (known === undefined || finding.preemptions < known.preemptions)
      this.#kinds.set(kind, { ...finding, run: known?.run ?? finding.run })
  }

  /** The worst first: a false invariant, then rows and failures, then returned values. */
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
    return all.filter((finding, at) => at === 0 || !isSum(finding, all))
  }

  /** True once further runs are not worth the wait. */
  isEnough(now: Found): boolean {
    if (this.#first === undefined) return false
    const [from, runs, seconds] =
      this.#costly === undefined
        ? [this.#first, HARMLESS_RUNS, HARMLESS_SECONDS]
        : [this.#costly, FURTHER_RUNS, FURTHER_SECONDS]
    return now.runs >= from.runs + runs || now.seconds >= from.seconds + Math.max(from.seconds, seconds)
  }
}

/** True if other findings have each of its differences alone. */
function isSum(finding: RaceFinding, all: readonly RaceFinding[]): boolean {
  const partsOf = (one: RaceFinding): string[] => findingKindOf(one).split('; ')
  const parts = partsOf(finding)
  return parts.every((part) =>
    all.some((other) => partsOf(other).length < parts.length && partsOf(other).includes(part)),
  )
}

/** Two findings of one kind differ only in their schedules and values. */
export function findingKindOf({ violated, deadlock, difference, anomaly }: RaceFinding): string {
  if (violated) return 'invariant'
  return deadlock === undefined ? (difference?.kind ?? anomaly) : 'deadlock'
}
