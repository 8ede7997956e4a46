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
 * A host stops trying calls once this many routes have failed on it in a row, provided that more routes have failed
 * than worked. Its paused test probably runs a different application, or has a stub that breaks the calls.
 */
const FAILED_ROUTES_MAX = 3
/** Once a pair of calls has failed on this many hosts, it is retried only while its own test file is paused. */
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
   * True if this host should try the candidate now. If the candidate is not worth trying, this host's pause point is
   * also removed from its `entries`, so that the tests are not restarted just to pause at the same point again.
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
 * True if an attempt with the tests paused at `entry` makes an attempt at `own` unnecessary. For Python and Ruby,
 * running all tests covers running a subset, but not the other way round.
 */
function covers(entry: StopCondition, own: StopCondition): boolean {
  return entry.isForked && own.isForked
    ? entry.tests === undefined || own.tests !== undefined
    : digest(entry) === digest(own)
}
