/** Decides which jobs a host tries. Does no I/O. */
import { digest, type StopCondition } from '../model.ts'
import { canRunAt } from '../plan/scenario.ts'
import type { Job } from './agenda.ts'

/** A host that fails so many routes in a row, and most of all that it has tried, runs another application or has a stub. */
const FAILED_ROUTES_MAX = 3
/** A job that so many hosts have failed waits for one of its own entries. */
const JOB_FAILURES_MAX = 2

/** Follows how well one host repeats the calls of other tests. */
export class Fitness {
  readonly #worked = new Set<string>()
  readonly #failed = new Set<string>()
  readonly #failedInARow = new Set<string>()

  note({ example: [{ name }] }: Job, hasWorked: boolean): void {
    if (hasWorked) {
      this.#worked.add(name)
      this.#failedInARow.clear()
    } else {
      this.#failed.add(name)
      this.#failedInARow.add(name)
    }
  }

  isWorthTrying(job: Job, entry: StopCondition): boolean {
    const { length } = otherEntriesOf(job, entry)
    const isOwn = length < job.entries.length
    if (isOwn && (length === 0 || entry.isForked || entry.occurrence !== undefined)) return true
    if (entry.isForked) return job.result === undefined
    const keepsFailing = this.#failedInARow.size >= FAILED_ROUTES_MAX && this.#failed.size > this.#worked.size
    const { name } = job.example[0]
    const lacksRoute = this.#failed.has(name) && !this.#worked.has(name)
    return !keepsFailing && (isOwn || (!lacksRoute && job.failures < JOB_FAILURES_MAX))
  }
}

/** Returns the entries that remain if the job fails at this one. */
export function otherEntriesOf({ entries }: Job, entry: StopCondition): StopCondition[] {
  return entries.filter((one) => !covers(entry, one))
}

export function canRun({ example, images, entries, searchedAt }: Job, entry: StopCondition): boolean {
  if (entry.isForked) return images.length > 0 && images.every((key) => entry.operations.includes(key))
  if (searchedAt !== undefined) return covers(entry, searchedAt)
  return entries.some((one) => covers(entry, one)) || (images.length === 0 && canRunAt(example, entry))
}

/** True if trying a job at `entry` uses up one of its own entries. A run of all tests includes a run of some. */
function covers(entry: StopCondition, own: StopCondition): boolean {
  return entry.isForked && own.isForked
    ? entry.tests === undefined || own.tests !== undefined
    : digest(entry) === digest(own)
}
