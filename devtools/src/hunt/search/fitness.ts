/**
 * Decides which recorded calls are worth trying on a *host*, a pair of running application instances. Does no I/O.
 *
 * A *candidate* is a pair of recorded calls to search. An *entry* is the point at which a host's tests are paused. A
 * candidate's *own* entries are in its test file, but its calls usually also work while another file is paused.
 */
import { digest, type StopCondition } from '../model.ts'
import { canRunAt } from '../plan/scenario.ts'
import type { Candidate } from './agenda.ts'

/**
 * If this many routes in a row cannot be replayed, the paused test probably runs a different application, or has a mock
 * that breaks them. The search then stops trying calls there, unless at least half of the routes so far have worked.
 */
const FAILED_ROUTES_MAX = 3
/**
 * Calls are first tried wherever the tests happen to be paused. After this many failures, they are only tried while the
 * test file that sent them is paused.
 */
const FAILED_HOSTS_MAX = 2

/** Tracks which routes work on one host, so that no time is spent on calls that are likely to fail there. */
export class Fitness {
  readonly #entry: StopCondition
  /** The candidates that have failed on this host, or that it has skipped as hopeless. */
  readonly #declined = new Set<Candidate>()
  readonly #worked = new Set<string>()
  readonly #failed = new Set<string>()
  readonly #failedInARow = new Set<string>()

  constructor(entry: StopCondition) {
    this.#entry = entry
  }

  /** True if the candidate can run on this host, and has not already failed or been skipped here. */
  isLeft(candidate: Candidate): boolean {
    return !this.#declined.has(candidate) && canRun(candidate, this.#entry)
  }

  /**
   * True if this pair of calls should be tried on the running application. If the pair is likely to fail here, this
   * also removes the current pause point from `candidate.entries`, so that the tests are not restarted to try it there
   * later.
   */
  accepts(candidate: Candidate): boolean {
    if (!this.isLeft(candidate)) return false
    if (this.#isWorthTrying(candidate)) return true
    candidate.entries = otherEntriesOf(candidate, this.#entry)
    this.#declined.add(candidate)
    return false
  }

  note(candidate: Candidate, hasWorked: boolean): void {
    const { name } = candidate.example[0]
    if (hasWorked) {
      this.#worked.add(name)
      this.#failedInARow.clear()
    } else {
      this.#declined.add(candidate)
      this.#failed.add(name)
      this.#failedInARow.add(name)
    }
  }

  #isWorthTrying(candidate: Candidate): boolean {
    const entry = this.#entry
    const { length } = otherEntriesOf(candidate, entry)
    const isOwn = length < candidate.entries.length
    if (isOwn && (length === 0 || entry.isForked || entry.occurrence !== undefined)) return true
    if (entry.isForked) return candidate.result === undefined || candidate.pausedFor !== undefined
    const keepsFailing = this.#failedInARow.size >= FAILED_ROUTES_MAX && this.#failed.size > this.#worked.size
    const { name, script } = candidate.example[0]
    const lacksRoute = this.#failed.has(name) && !this.#worked.has(name)
    const hasChance = candidate.failures < FAILED_HOSTS_MAX || script === entry.script
    return !keepsFailing && (isOwn || (!lacksRoute && hasChance))
  }
}

/** Returns the other points at which the tests can be paused for this candidate, in case it fails at `entry`. */
export function otherEntriesOf({ entries }: Candidate, entry: StopCondition): StopCondition[] {
  return entries.filter((one) => !covers(entry, one))
}

export function canRun(candidate: Candidate, entry: StopCondition): boolean {
  const { example, images, entries, searchedAt, pausedFor } = candidate
  if (entry.isForked) return images.length > 0 && images.every((key) => entry.operations.includes(key))
  if (searchedAt !== undefined && pausedFor === undefined) return covers(entry, searchedAt)
  return (images.length === 0 && canRunAt(example, entry)) || entries.some((one) => covers(entry, one))
}

/**
 * True if calls that were tried at the pause point `entry` need not be tried at `own`. Normally the two must be equal.
 * For Python and Ruby, a run of the whole suite also makes a run of selected tests unnecessary.
 */
function covers(entry: StopCondition, own: StopCondition): boolean {
  return entry.isForked && own.isForked
    ? entry.tests === undefined || own.tests !== undefined
    : digest(entry) === digest(own)
}
