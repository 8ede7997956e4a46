/**
 * Decides when a drain asks the store for due work. The class does no I/O. Callers pass in times from the monotonic
 * clock.
 *
 * - While the worker is busy, the drain cannot end. It still checks now and then, because the running work may wait
 *   for a dormant part, as a job that publishes an event and waits for its handler.
 * - As soon as the worker has become idle, the drain checks, so that it ends right after its last work.
 * - If work is still due then, the drain waits for a short delay to pass, or for another worker.
 *
 * In both waits, the pause between checks is half the time since anything has happened in this worker.
 */

/** How often a drain looks at the worker's own state, which needs no statement. */
export const LOOK_MS = 10
/** The longest pause between two checks. */
export const CHECK_MAX_MS = 500
const BUSY_CHECK_MIN_MS = 100

export interface WorkerActivity {
  /** True while a part starts or fails, or a job, a step or a handler runs. */
  readonly isBusy: boolean
  /** A number that changes whenever a part has started or has finished some work. */
  readonly progress: number
}

export class CheckPlanner {
  #seen: WorkerActivity | undefined
  #changedAtMs = 0
  #checkedAtMs: number

  constructor(nowMs: number) {
    this.#checkedAtMs = nowMs
  }

  /** Returns true if the drain must check now. The next pause then begins. */
  takeTurn(activity: WorkerActivity, nowMs: number): boolean {
    const { isBusy, progress } = activity
    if (isBusy !== this.#seen?.isBusy || progress !== this.#seen.progress) this.#changedAtMs = nowMs
    this.#seen = activity
    const wantedMs = Math.min(CHECK_MAX_MS, (this.#checkedAtMs - this.#changedAtMs) / 2)
    const pauseMs = Math.max(isBusy ? BUSY_CHECK_MIN_MS : 0, wantedMs)
    if (nowMs < this.#checkedAtMs + pauseMs) return false
    this.#checkedAtMs = nowMs
    return true
  }
}
