/**
 * Limits how many items a runner begins at once, so that a backlog cannot block its event loop for long.
 *
 * Jobs that begin together also use the CPU together. A hundred jobs that each compute for 150 ms fill one turn of the
 * event loop for 15 s. No lease is renewed in that time, so other workers run the jobs again. Limits per kind do not
 * prevent that, because a worker can have many kinds, and the application can raise each limit.
 *
 * So the runner starts only a limited number of items, the *window*, in each period of `PERIOD_MS`, plus one
 * for each item that finishes. The window grows as long as it is fully used and the period's timer fires on
 * time. It is reset to `FIRST_WINDOW` if the timer fires late, which indicates a blocked event loop, or if
 * the runner has started nothing for a second. One idle period is not enough, because items that begin together
 * also end together. I/O-bound or cheap work therefore reaches its concurrency limit within a
 * second or two. An item that is still waiting for a journal commit has not used the CPU yet, so it also
 * counts towards the next period.
 *
 * @see Jacobson, "Congestion avoidance and control" (1988)
 */
import type { Clock } from '../../core/time/clock.ts'
import { after } from '../../core/time/timer.ts'

const FIRST_WINDOW = 10
const PERIOD_MS = 250
const LATE_MS = 250
const IDLE_PERIODS = 4

interface Runner {
  /** Called at the end of a period in which the runner has begun as many items as it was allowed to. */
  onRoom(): void
  /** Counts the items that wait for a commit. */
  countWriting(): number
}

export class SlowStart {
  readonly #clock: Clock
  readonly #runner: Runner
  #window = FIRST_WINDOW
  /** The items that have begun in this period, less those that have finished. It can be negative. */
  #recent = 0
  #ended = 0
  #wasFull = false
  /** The number of periods that have ended since an item has begun. */
  #idlePeriods = 0
  /** The end of the current period. Undefined while no period runs, because the runner begins no items. */
  #endsAtMs: number | undefined

  constructor(clock: Clock, runner: Runner) {
    this.#clock = clock
    this.#runner = runner
  }

  /** The number of items that may begin now. */
  get room(): number {
    return Math.max(0, this.#isLate ? FIRST_WINDOW - Math.max(0, this.#recent) : this.#window - this.#recent)
  }

  begun(): void {
    this.#recent += 1
    this.#idlePeriods = 0
    this.#wasFull ||= this.room === 0
    if (this.#endsAtMs === undefined) this.#beginPeriod()
  }

  finished(): void {
    if (this.#recent >= this.#window) this.#window = Math.floor(this.#window * 1.5)
    this.#recent = Math.max(-this.#ended, this.#recent - 1)
  }

  /** Call it before `finished` if the item ends for good. Another may then replace it, whenever it has begun. */
  ends(): void {
    this.#ended += 1
    if (this.#endsAtMs === undefined) this.#beginPeriod()
  }

  get #isLate(): boolean {
    return this.#endsAtMs !== undefined && this.#clock.monotonic() > this.#endsAtMs + LATE_MS
  }

  #beginPeriod(): void {
    this.#endsAtMs = this.#clock.monotonic() + PERIOD_MS
    after(this.#clock, PERIOD_MS, () => this.#endPeriod(), { idle: true })
  }

  #endPeriod(): void {
    const isLate = this.#isLate
    const hadNoRoom = this.#wasFull || this.room === 0
    const writing = Math.max(0, Math.min(this.#recent, this.#runner.countWriting()))
    const isIdle = this.#idlePeriods++ >= IDLE_PERIODS
    if (isLate || isIdle) this.#window = FIRST_WINDOW
    else if (this.#recent >= this.#window && writing < this.#window / 2) this.#window *= 2
    // Count the items that may not have used the CPU yet towards the next period too: those that wait for a
    // commit, and at least half of the unfinished ones if the period's timer fired late.
    this.#recent = Math.max(writing, isLate ? Math.floor(this.#recent / 2) : 0)
    this.#ended = 0
    this.#endsAtMs = undefined
    if (!isIdle || this.#recent > 0) this.#beginPeriod()
    this.#wasFull = false
    if (hadNoRoom) this.#runner.onRoom()
  }
}
