/**
 * Decides which recorded calls are worth trying on a *host*: two running copies of the application. Does no I/O.
 *
 * A *candidate* is two recorded calls to search. An *entry* is the point at which the tests of a host are paused. Each
 * candidate has its *own* entries, which lie in its test file, but it usually works at those of other files too.
 */
import { digest, type StopCondition } from '../model.ts'
import { canRunAt } from '../plan/scenario.ts'
import type { Candidate } from './agenda.ts'

/**
 * A host stops trying calls once this many routes have failed on it in a row, if more routes have failed than worked.
 * Its paused test probably runs another application, or has a stub that the calls do not fit.
 */
const FAILED_ROUTES_MAX = 3
/** A candidate that has failed on this many hosts is tried again only on a host that is paused in its own test file. */
const FAILED_HOSTS_MAX = 2

/** Tracks how well one host repeats the calls of other tests, so that no time is spent on hopeless ones. */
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

  /** True if the host has what the candidate needs, and has not declined it. */
  isLeft(candidate: Candidate): boolean {
    return !this.#declined.has(candidate) && canRun(candidate, this.#entry)
  }

  /**
   * True if the host should try the candidate now. If the host declines a candidate at one of the candidate's own
   * entries, that entry is removed, so that no further host is started there.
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

/** Returns the entries that are left to try if the candidate fails at `entry`. */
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
 * True if trying a candidate at `entry` also counts as trying it at its entry `own`. For forked Python and Ruby tests,
 * a run of all tests counts as a run of only some, but not the other way round.
 */
function covers(entry: StopCondition, own: StopCondition): boolean {
  return entry.isForked && own.isForked
    ? entry.tests === undefined || own.tests !== undefined
    : digest(entry) === digest(own)
}
