/** What the thread that watches reads of the thread that runs the tasks: places in a shared `Int32Array`. */

/** Milliseconds after which the event loop counts as stuck; zero while nothing is watched. */
export const LIMIT_MS = 0
/** Counted up with each turn of the event loop. */
export const BEATS = 1
/** The index of the task whose JavaScript runs or ran last, and one; zero for no task. */
export const TASK = 2

/** The signal that ends a process whose event loop is stuck. Nothing else sends it. */
export const SPIN_SIGNAL = 'SIGVTALRM'

/** What to write for a stuck task, or for `setup` at the first place. */
export interface Texts {
  readonly error: string
  readonly output: string
}

export interface WatchedRaces {
  readonly texts: readonly Texts[]
  /** The process is to end. */
  readonly ends: boolean
  /** Processes that would outlive it, such as a temporary server. */
  readonly children: readonly number[]
}
