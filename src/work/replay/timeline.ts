/**
 * The order of events of one saga. See docs/design/sagas.md.
 *
 * Calls are numbered as the code makes them, and concurrent code makes them in the order in which earlier
 * calls return. A replay must therefore *deliver* outcomes, that is, hand them to the code, in their original
 * order. Otherwise a call could get the journal row and the idempotency key of another call.
 *
 * The timeline takes one step at a time, and lets all promise callbacks run before the next step:
 * 1. It releases the callers whose branch was aborted. They only clean up.
 * 2. It repeats the next recorded delivery. If the code has not made that call yet, everything else waits.
 * 3. It releases the callers that wait for the end of the replay (`REPLAYED`).
 * 4. It releases the event with the earliest stored time.
 * 5. It releases the callers that are about to cause an effect (`CAUGHT_UP`).
 *
 * The timeline is *frozen* when the saga is about to be parked, and in a dry run. It then skips step 4. The
 * events stay in the store, and the next run continues with them. The timeline is *closed* once the saga's
 * function has returned. It then skips steps 4 and 5, so that no further attempt begins.
 */
import type { CallRow } from '../rows/rows.ts'
import { EventQueue, type QueuedEvent, type TimelineEvent } from './event-queue.ts'

interface TimelineHost {
  /** The timeline counts as an active call while it has work, so that the saga is not parked. */
  enter(): void
  leave(): void
  /**
   * Reads from the store the signals that were sent up to this time. Returns undefined if no read is needed,
   * because no call waits for a signal or they were already read.
   */
  readSignalsUntil(atMs: number): Promise<void> | undefined
  /** Called if the replay cannot continue, because the code does not make or finish this call. */
  onBlocked(row: CallRow): void
}

/** How long a replay waits for its next call. The code may be awaiting a promise that is not a saga call. */
const BLOCKED_MS = 10_000

export class Timeline {
  /** The time of the latest event. */
  nowMs = 0
  readonly #host: TimelineHost
  /** The recorded calls whose outcomes the replay has yet to hand to the code, in reverse order. */
  readonly #recorded: CallRow[]
  readonly #ready = new Map<string, () => void>()
  readonly #queued = new EventQueue()
  #lastOrder: number
  #isActive = false
  #isScheduled = false
  #isFrozen = false
  #isClosed = false
  #isStopped = false
  #blockedMs = BLOCKED_MS
  #blockedTimer: NodeJS.Timeout | undefined

  constructor(calls: readonly CallRow[], host: TimelineHost) {
    this.#host = host
    this.#recorded = calls.filter((row) => row.deliveryOrder > 0)
    this.#recorded.sort((a, b) => b.deliveryOrder - a.deliveryOrder)
    this.#lastOrder = this.#recorded[0]?.deliveryOrder ?? 0
  }

  /** The recorded call whose outcome the code must receive next. Undefined after the replay. */
  get awaited(): CallRow | undefined {
    return this.#recorded.at(-1)
  }

  get isEmpty(): boolean {
    return this.#recorded.length + this.#queued.size === 0
  }

  get isFrozen(): boolean {
    return this.#isFrozen
  }

  get isClosed(): boolean {
    return this.#isClosed
  }

  get lastOrder(): number {
    return this.#lastOrder
  }

  /** The number of the last outcome that the code has received in this run. */
  get lastDelivered(): number {
    return (this.awaited?.deliveryOrder ?? this.#lastOrder + 1) - 1
  }

  nextOrder(): number {
    this.#lastOrder += 1
    return this.#lastOrder
  }

  /**
   * Calls `deliver` when the replay reaches the point at which the code originally received this call's
   * outcome.
   */
  repeat(position: string, deliver: () => void): void {
    this.#ready.set(position, deliver)
    this.advance()
  }

  /** Calls `release` when the timeline reaches this event, or when the event's signal has aborted. */
  add(event: TimelineEvent, release: () => void): void {
    this.#queued.add(event, release)
    this.advance()
  }

  freeze(): void {
    this.#isFrozen = true
  }

  close(): void {
    this.#isClosed = true
  }

  /**
   * Call it when the saga's code has ended. A replay that still waits for a recorded call then reports the
   * mismatch at once, instead of after `BLOCKED_MS`.
   */
  expectNoCalls(): void {
    this.#blockedMs = 0
    if (this.#recorded.length > 0) this.advance()
  }

  stop(): void {
    this.#isStopped = true
    clearTimeout(this.#blockedTimer)
  }

  /** Schedules the next step. Call it after an abort. */
  advance(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    if (!this.#isActive) this.#host.enter()
    this.#isActive = true
    // `process.nextTick`, called from a microtask, runs after all other microtasks. So the code reacts fully
    // to one step before the next, and the steps still run before the journal's next commit.
    void Promise.resolve().then(this.#requestStep)
  }

  readonly #requestStep = (): void => process.nextTick(this.#step)

  readonly #step = (): void => {
    this.#isScheduled = false
    clearTimeout(this.#blockedTimer)
    if (this.#isStopped) return
    const { awaited } = this
    if (releaseAll(this.#queued.takeAll('aborted'))) this.advance()
    else if (awaited !== undefined) this.#repeatNext(awaited)
    else if (this.#queued.size === 0) this.#rest()
    else this.#releaseNext()
  }

  #repeatNext(row: CallRow): void {
    const deliver = this.#ready.get(row.position)
    if (deliver !== undefined) {
      this.#ready.delete(row.position)
      this.#recorded.pop()
      deliver()
      this.advance()
    } else if (this.#ready.size + this.#queued.size === 0) this.#rest()
    else this.#blockedTimer = setTimeout(() => this.#host.onBlocked(row), this.#blockedMs)
  }

  #releaseNext(): void {
    if (releaseAll(this.#queued.takeAll('replayed'))) this.advance()
    else if (this.#isClosed) this.#rest()
    else if (!this.#isFrozen && this.#queued.earliest !== undefined) this.#releaseTimed(this.#queued.earliest)
    else if (releaseAll(this.#queued.takeAll('caught-up'))) this.advance()
    else this.#rest()
  }

  #releaseTimed(event: QueuedEvent): void {
    const reading = event.isTimer ? this.#host.readSignalsUntil(event.atMs) : undefined
    if (reading !== undefined) {
      this.#isScheduled = true
      void reading.then(this.#requestStep)
      return
    }
    this.nowMs = Math.max(this.nowMs, event.atMs)
    this.#queued.take(event)
    event.release()
    this.advance()
  }

  #rest(): void {
    this.#isActive = false
    this.#host.leave()
  }
}

/** Returns false if there are no events. */
function releaseAll(events: readonly QueuedEvent[]): boolean {
  for (const event of events) event.release()
  return events.length > 0
}
