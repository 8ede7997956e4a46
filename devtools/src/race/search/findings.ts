/** All findings of one search, one for each kind of difference. */
import { byHarm, type Harm } from '../oracle/harm.ts'
import type { RaceFinding } from '../report/report.ts'

/**
 * How long the search continues after a finding, depending on the finding's harm. Nothing is worse than wrong rows, so
 * the search stops soon after it finds them. After a milder finding it runs longer, because it may still find wrong
 * rows.
 *
 * A slow search gets more time: if the finding took 40 seconds to reach, the limit is another 40 seconds.
 */
const FURTHER: Readonly<Record<Harm, SearchProgress>> = {
  rows: { runs: 16, seconds: 10 },
  status: { runs: 64, seconds: 10 },
  body: { runs: 300, seconds: 30 },
}

interface SearchProgress {
  readonly runs: number
  readonly seconds: number
}

export class Findings {
  readonly #kinds = new Map<string, RaceFinding>()
  /** The worst harm so far, and when it was first seen. */
  #worst: (SearchProgress & { readonly harm: Harm }) | undefined

  /** True if no other schedule can show anything worse. */
  get hasWorst(): boolean {
    return [...this.#kinds.values()].some((one) => one.harm === 'rows' && !endsInRefusal(one))
  }

  /** Adds a finding. For each kind, only the finding with the fewest preemptions is kept. */
  add(finding: RaceFinding, at: SearchProgress): void {
    if (this.#worst === undefined || byHarm(finding.harm, this.#worst.harm) < 0)
      this.#worst = { ...at, harm: finding.harm }
    const kind = findingKindOf(finding)
    const known = this.#kinds.get(kind)
    if (known === undefined || finding.preemptions < known.preemptions)
      this.#kinds.set(kind, { ...finding, run: known?.run ?? finding.run })
  }

  /** Returns the findings, worst first: a violated invariant, and then in the order of harm. */
  sorted(): RaceFinding[] {
    const all = [...this.#kinds.values()].sort(
      (a, b) =>
        Number(b.violated) - Number(a.violated) ||
        byHarm(a.harm, b.harm) ||
        Number(endsInRefusal(a)) - Number(endsInRefusal(b)) ||
        a.preemptions - b.preemptions ||
        (b.difference?.changes.length ?? 0) - (a.difference?.changes.length ?? 0) ||
        a.run - b.run,
    )
    return all.filter((finding, at) => at === 0 || !isCombination(finding, all))
  }

  /** True if the search has continued long enough after a finding. */
  isEnough(now: SearchProgress): boolean {
    const from = this.#worst
    if (from === undefined) return false
    const { runs, seconds } = FURTHER[from.harm]
    return now.runs >= from.runs + runs || now.seconds >= from.seconds + Math.max(from.seconds, seconds)
  }
}

/**
 * True if a request got an error status where the serial order succeeds. Such a finding ranks lower, because the
 * caller at least knows that the request failed.
 */
function endsInRefusal({ difference }: RaceFinding): boolean {
  const fields =
    difference?.changes.flatMap((change) => (change.kind === 'result' ? change.fields : [])) ?? []
  return fields.some(
    ({ path, is, instead }) => path === 'status' && Number(is) >= 400 && Number(instead) < 400,
  )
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
