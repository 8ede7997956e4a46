/**
 * Decides when the queue's loop runs its next step, and what that step does. The class does no I/O. Callers pass in
 * times from the monotonic clock.
 *
 * The loop runs a step:
 * - immediately while there is a backlog;
 * - after a commit in this process or a notification, but at most every `PACE_MS`, so that one step serves many
 *   commits;
 * - as a poll. Polls find the messages of publishers that do not notify, or whose notifications do not arrive.
 *   While polls find such messages, their interval shrinks to the minimum.
 *
 * A step can *move* the outbox into the queue, *search* all subscriptions for new messages, and *check* for delayed
 * messages and lost commits. Requests that arrive during a step stay due for the next step.
 */
import { backoffMs } from '../../core/time/backoff.ts'
import type { Clock } from '../../core/time/clock.ts'
import { collectingMs, type PollBounds, PollInterval } from '../../core/time/poll-interval.ts'
import { RETRY_BACKOFF } from '../../primitives/worker/background.ts'
import { FULL_CHECK_MS } from '../outbox/floor.ts'

/**
 * The interval between checks for delayed messages and lost commits. It is shorter than the idle poll
 * interval, so that every idle poll includes a check.
 */
const CHECK_MS = 900
/**
 * The periodic check also runs after this many messages have moved to the queue, because that check raises
 * the floors of the outbox.
 */
const CHECK_MESSAGES = 256

export interface LoopRole {
  /** True if LISTEN/NOTIFY is working. */
  readonly isNotified: boolean
  /**
   * True if another process, the leader, moves messages from the outbox, and this loop receives its
   * notifications.
   */
  readonly isFollowing: boolean
  readonly hasMover: boolean
}

export interface BegunStep {
  readonly startMs: number
  /** True if neither a backlog nor a request has caused the step. */
  readonly isPoll: boolean
  /** True if delayed messages are due. Move them to the outbox first. */
  readonly hasDelayed: boolean
}

export interface StepTasks {
  readonly isMove: boolean
  readonly isSearch: boolean
  readonly isCheck: boolean
  /**
   * True if the check for delayed messages and lost commits must read from the start, ignoring all remembered
   * positions.
   */
  readonly isFull: boolean
}

export interface StepResult {
  /** The number of moved messages. Null if another mover had the lock. */
  readonly moved: number | null
  /** The number of messages that the subscriptions have read. */
  readonly read: number
  readonly isMore: boolean
  readonly wasFull: boolean
  /** The time until the next delayed message is due. Null if the step has found none. */
  readonly dueInMs: number | null
}

export class StepPlanner {
  readonly #bounds: PollBounds
  readonly #jitter: Pick<Clock, 'random'>

  // The state that determines when the next step runs.
  #polls = new PollInterval()
  #isRequested = true
  #requestedAtMs = 0
  #pausedUntilMs = 0
  #delayedAtMs = Number.POSITIVE_INFINITY
  #failures = 0
  #isMore = false

  // The state that determines what the next step does.
  #isMoveDue = true
  #isSearchDue = true
  #heardOfMoveAtMs = Number.NEGATIVE_INFINITY
  #movedSinceCheck = 0
  #checkAtMs = 0
  #fullCheckAtMs = 0

  constructor(bounds: PollBounds, jitter: Pick<Clock, 'random'>) {
    this.#bounds = bounds
    this.#jitter = jitter
  }

  get isRequested(): boolean {
    return this.#isRequested
  }

  get pollIntervalMs(): number {
    return this.#polls.pauseMs
  }

  /** Forgets the pauses of an earlier run of the loop. */
  restart(): void {
    this.#polls = new PollInterval()
    this.#checkAtMs = this.#pausedUntilMs = this.#failures = 0
    this.#isMore = false
  }

  /** Requests a step with at least these tasks. */
  request({ isMove, isSearch, isCheck }: Partial<Omit<StepTasks, 'isFull'>> = {}): void {
    this.#isRequested = true
    if (isMove) this.#isMoveDue = true
    if (isSearch) this.#isSearchDue = true
    if (isCheck) this.#checkAtMs = 0
  }

  heardOfMove(nowMs: number): void {
    this.#heardOfMoveAtMs = nowMs
  }

  postponePoll(byMs: number): void {
    this.#polls.nextAtMs += byMs
  }

  /** Makes the loop poll immediately, including the check for delayed messages and lost commits. */
  pollNow(): void {
    this.#checkAtMs = 0
    this.#polls.pollNow()
  }

  /**
   * Returns the time of the loop's next step. `isHungry` means that a subscription has more messages to read,
   * and room for them.
   */
  nextAtMs(isHungry: boolean): number {
    if (this.#isBacklog(isHungry)) return 0
    const wantedAtMs = this.#isRequested ? 0 : Math.min(this.#polls.nextAtMs, this.#delayedAtMs)
    return Math.max(wantedAtMs, this.#pausedUntilMs)
  }

  #isBacklog(isHungry: boolean): boolean {
    return this.#failures === 0 && (this.#isMore || isHungry)
  }

  begin(nowMs: number, isHungry: boolean): BegunStep {
    const isPoll = !this.#isBacklog(isHungry) && !this.#isRequested
    if (this.#isRequested) this.#requestedAtMs = nowMs
    const hasDelayed = nowMs + 1 >= this.#delayedAtMs
    if (hasDelayed) {
      this.#delayedAtMs = Number.POSITIVE_INFINITY
      this.request({ isMove: true, isCheck: true })
    }
    this.#isRequested = false
    return { startMs: nowMs, isPoll, hasDelayed }
  }

  /** Returns the tasks that are due. Call it immediately before the statement is sent. */
  takeTasks({ startMs, isPoll }: BegunStep, { isNotified, isFollowing }: LoopRole): StepTasks {
    const isCheck = startMs >= this.#checkAtMs || this.#movedSinceCheck >= CHECK_MESSAGES
    if (isCheck) {
      this.#checkAtMs = startMs + CHECK_MS
      this.#movedSinceCheck = 0
    }
    const isUnattended = (isPoll || isCheck) && startMs - this.#heardOfMoveAtMs >= CHECK_MS
    const isMove = !isFollowing || this.#isMoveDue || isUnattended
    const isSearch = this.#isSearchDue || isPoll || isCheck || !isNotified
    this.#isSearchDue = this.#isMoveDue = false
    return { isMove, isSearch, isCheck, isFull: isCheck && startMs >= this.#fullCheckAtMs }
  }

  succeeded({ startMs, isPoll }: BegunStep, result: StepResult, nowMs: number, role: LoopRole): void {
    const { moved, read, isMore, wasFull, dueInMs } = result
    const { maxMs } = this.#bounds
    this.#failures = 0
    this.#isMore = isMore
    this.#movedSinceCheck += moved ?? 0
    if (moved === null) this.request({ isMove: true }) // the other mover may have missed the latest commits
    if (isMore) this.#isMoveDue = true
    if (wasFull) this.#fullCheckAtMs = startMs + FULL_CHECK_MS
    if (dueInMs !== null) this.#delayedAtMs = nowMs + dueInMs
    const found = Math.max(read, moved ?? 0)
    this.#pausedUntilMs = startMs + Math.min(collectingMs(found), maxMs)
    // A poll may find a message just before its notification arrives, which is no reason to poll faster.
    const isAnnounced = role.isNotified && (this.#isRequested || startMs - this.#requestedAtMs < maxMs)
    this.#planPoll(isPoll && found > 0 && !isAnnounced, nowMs, role)
  }

  /** Delays the next step, unless there is a backlog. */
  pauseUntil(atMs: number): void {
    this.#pausedUntilMs = Math.max(this.#pausedUntilMs, atMs)
  }

  failed(nowMs: number, role: LoopRole): void {
    this.#isMore = false
    this.#pausedUntilMs = nowMs + backoffMs(++this.#failures, RETRY_BACKOFF, this.#jitter)
    this.request({ isMove: true, isCheck: true })
    this.#planPoll(false, nowMs, role)
  }

  #planPoll(hasFound: boolean, nowMs: number, { hasMover, isFollowing }: LoopRole): void {
    const { minMs, maxMs } = this.#bounds
    this.#polls.recordPoll(hasFound, nowMs, { minMs: hasMover && isFollowing ? maxMs : minMs, maxMs })
  }
}
