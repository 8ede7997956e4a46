/** The search and the watchdog thread communicate through these messages and `Int32Array` slots. */

/** Milliseconds after which the event loop counts as stuck; zero while nothing is watched. */
export const LIMIT_MS = 0
/** A counter that is incremented on each turn of the event loop. */
export const BEATS = 1
/** The index of the task that is running or ran last, plus 1. Zero means no task. */
export const TASK = 2

/** The signal that ends a process whose event loop is stuck. Nothing else sends it. */
export const SPIN_SIGNAL = 'SIGVTALRM'

/** The texts to write to standard error and standard output if the event loop is stuck. */
export interface WatchdogTexts {
  readonly error: string
  readonly output: string
}

export interface WatchedRaces {
  readonly texts: readonly WatchdogTexts[]
  /** True if the watchdog should kill the process. */
  readonly ends: boolean
  /** The ids of child processes to stop first, such as a temporary database server. */
  readonly children: readonly number[]
}
