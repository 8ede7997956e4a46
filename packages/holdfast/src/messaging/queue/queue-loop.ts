/**
 * The one loop that serves all subscriptions of a queue in this process, and moves its outbox. step.ts has
 * the statement. The loop runs a step:
 *
 * - immediately while there is a backlog;
 * - after a commit in this process or a notification, but at most every `PACE_MS`, so that one step serves many
 *   commits;
 * - as a poll. Polls find the messages of publishers that do not notify, or whose notifications do not arrive.
 *   While polls find such messages, their interval shrinks to `minPollIntervalMs`.
 *
 * A commit wakes only the leading mover. The notice of its move names the subscriptions with new messages, and
 * only those read. It also has the range of offsets, so that a missed notice shows as a gap. Other movers step in
 * when they poll and have heard of no move, so no message waits for the leader's lease to expire.
 *
 * If a step fails or finds that the store has lost commits, all subscriptions end. New subscriptions start at
 * their first pending row.
 */

import { randomUUID } from 'node:crypto'
import { failpoint } from '../../core/diagnostics/failpoint.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import { backoffMs } from '../../core/time/backoff.ts'
import { PollInterval } from '../../core/time/poll-interval.ts'
import { Wakeup } from '../../core/time/wakeup.ts'
import { type Life, RETRY_BACKOFF } from '../../primitives/worker/background.ts'
import { DueFloor } from '../../primitives/worker/due-floor.ts'
import { WATCHED_POLL_MS, watchIdle } from '../../primitives/worker/idle-watch.ts'
import { namesOf } from '../../store/migrations/ddl.ts'
import type { Listening } from '../../store/notifications.ts'
import { replanned } from '../../store/sql/replanned.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import type { LocalRelay } from '../local-relays.ts'
import { listenForCommits, QUEUE_NOTICE } from '../outbox/announcements.ts'
import { FULL_CHECK_MS } from '../outbox/floor.ts'
import { moveDue } from '../outbox/relay/due-work.ts'
import { type DueTimes, readDueTimes } from '../outbox/relay/relay-statements.ts'
import { OUTBOX_PARTITIONS } from '../outbox/tables.ts'
import { eraOfQueue } from './functions.ts'
import { otherRoute } from './route.ts'
import { type LogRow, needsStep, type StepRequest, type StepSummary, step } from './step.ts'
import type { QueueSubscription } from './subscription.ts'

const PACE_MS = 10
/** After a step with this many messages, the pause is twice as long. Steps then compete with handlers. */
const BUSY_FROM = 4
/** The interval between checks. It is shorter than the idle poll, so that each of those is a check. */
const CHECK_MS = 900
/** A check raises the floors of the outbox, so it also follows after this many moved messages. */
const CHECK_MESSAGES = 256
/** The notice of a move: its first offset, the next offset, the place of the head, and the subscriptions. */
const MOVED = /^queue \S+ (\d{1,18}) (\d{1,18}) (\(\d{1,9},\d{1,4}\)) (.*)$/
const PARTITIONS = Array.from({ length: OUTBOX_PARTITIONS }, (_, i) => i)

export interface LoopOptions {
  readonly minPollIntervalMs: number
  readonly maxPollIntervalMs: number
  readonly ackIntervalMs: number
  readonly isListening: boolean
}

/** Makes the loop move an outbox. `report` receives the error of each step, or undefined. */
export interface Mover {
  readonly outbox: string
  isLeading: boolean
  report(error: unknown): void
}

export class QueueLoop implements LocalRelay {
  readonly subscriptions = new Set<QueueSubscription>()
  /** The beginning of this loop's notifications, which it ignores itself. */
  readonly sender = `${QUEUE_NOTICE}${randomUUID()}`
  mover: Mover | undefined
  readonly #store: Store
  readonly #options: LoopOptions
  readonly #delayed: DueFloor
  readonly #wakeup = new Wakeup()
  #tail: StepRequest['tail']
  #head: StepRequest['head'] = { offset: '-1', place: null }
  #era: string | undefined
  #listener: Listening | undefined
  #unwatch: (() => void) | undefined
  #isSearchDue = true
  #isMoveDue = true
  #heardOfMoveAtMs = Number.NEGATIVE_INFINITY
  #movedSinceCheck = 0
  #fullCheckAtMs = 0
  #isWoken = true
  #wokenAtMs = 0
  #checkAtMs = 0
  /** When the next delayed message is due. */
  #dueAtMs = Number.POSITIVE_INFINITY
  #ackAtMs = Number.POSITIVE_INFINITY
  #acknowledging: Promise<void> = Promise.resolve()

  constructor(store: Store, options: LoopOptions) {
    this.#store = store
    this.#options = options
    this.#delayed = new DueFloor(store, 'outbox_later')
  }

  expect(): void {}

  get isListening(): boolean {
    return this.#options.isListening
  }

  /**
   * Requests a move, or returns false if that is left to another process. Without `partitions`, the step also
   * looks for delayed messages and lost commits.
   */
  wake(partitions?: readonly number[]): boolean {
    if (partitions === undefined) this.#checkAtMs = 0
    else if (this.#isFollowing) return false
    this.#isMoveDue = true
    this.#requestStep()
    return !this.#isFollowing
  }

  /** Requests a step that finds the new messages of all subscriptions. */
  search(): void {
    this.#isSearchDue = true
    this.#requestStep()
  }

  get #isFollowing(): boolean {
    return this.#listener?.working === true && !this.mover?.isLeading
  }

  #requestStep(): void {
    if (!this.#isWoken) this.#wakeup.notify()
    this.#isWoken = true
  }

  #onNotice(notice: string | undefined): void {
    if (notice === undefined) this.wake()
    else if (notice.startsWith(this.sender)) return
    else if (notice.startsWith(QUEUE_NOTICE)) this.#onAppended(notice)
    else if (!this.#isFollowing) this.wake(notice ? PARTITIONS : undefined)
  }

  #onAppended(notice: string): void {
    const [, first, offset = '', place = null, names] = MOVED.exec(notice) ?? []
    this.#head = { offset: first === this.#head.offset ? offset : this.#head.offset, place }
    if (names !== undefined) this.#heardOfMoveAtMs = this.#store.clock.monotonic()
    const named = new Set(names?.split(','))
    for (const subscription of this.subscriptions) {
      if (names !== undefined && !named.has(subscription.name)) continue
      subscription.isAnnounced = true
      this.#requestStep()
    }
  }

  /** Makes the loop look at its subscriptions again. */
  notify(): void {
    this.#wakeup.notify()
  }

  async run({ clock, stopping, aborting, log }: Life): Promise<void> {
    const { minPollIntervalMs: minMs, maxPollIntervalMs: maxMs, isListening } = this.#options
    const listener = isListening
      ? listenForCommits(this.#store, log, (notice) => this.#onNotice(notice))
      : undefined
    this.#listener = listener
    this.#era = undefined
    this.#checkAtMs = 0
    const polls = new PollInterval()
    let [pausedUntilMs, failures, isMore] = [0, 0, false]
    while (!stopping.aborted) {
      const nowMs = clock.monotonic()
      this.#storeAcknowledgmentsIfDue(nowMs)
      const isBacklog = failures === 0 && (isMore || [...this.subscriptions].some(({ isHungry }) => isHungry))
      const wantedAtMs = this.#isWoken ? 0 : Math.min(polls.nextAtMs, this.#dueAtMs)
      const stepAtMs = isBacklog ? 0 : Math.max(wantedAtMs, pausedUntilMs)
      if (stepAtMs - nowMs >= 1) {
        await this.#wakeup.wait(Math.min(stepAtMs, this.#ackAtMs) - nowMs, stopping)
        continue
      }
      const isPoll = !isBacklog && !this.#isWoken
      if (this.#isWoken) this.#wokenAtMs = nowMs
      this.#isWoken = false
      this.#unwatch?.()
      const result = await this.#step(nowMs, isPoll, aborting)
      failures = result === undefined ? failures + 1 : 0
      isMore = result?.isMore === true
      const found = result?.found ?? 0
      pausedUntilMs = this.#pauseAfter(nowMs, found, failures)
      // A poll can be just ahead of a notification. That is no reason to poll faster.
      const isAnnounced = listener?.working && (this.#isWoken || nowMs - this.#wokenAtMs < maxMs)
      polls.recordPoll(isPoll && found > 0 && !isAnnounced, clock.monotonic(), {
        minMs: this.mover !== undefined && this.#isFollowing ? maxMs : minMs,
        maxMs,
      })
      this.#watchIfIdle(polls)
      // SQLite is synchronous, so a backlog would otherwise block timers and requests.
      if (this.#store.dialect.singleWriter) await new Promise(setImmediate)
    }
    this.#unwatch?.()
    await listener?.stop()
  }

  #watchIfIdle(polls: PollInterval): void {
    if (this.#isWoken || [...this.subscriptions].some(({ position }) => position.isWanted)) return
    const store = this.#store
    const mayHaveWork = () => needsStep(store, this.mover?.outbox, this.#head, this.#delayed)
    const wake = (): void => {
      this.#checkAtMs = 0
      polls.pollNow()
      this.notify()
    }
    this.#unwatch = watchIdle({ store, mayHaveWork, wake }, polls.pauseMs)
    if (this.#unwatch !== undefined) polls.nextAtMs += WATCHED_POLL_MS
  }

  /** Returns the earliest time for the next step, unless there is a backlog. */
  #pauseAfter(startMs: number, found: number, failures: number): number {
    const { clock } = this.#store
    if (failures > 0) return clock.monotonic() + backoffMs(failures, RETRY_BACKOFF, clock)
    return startMs + Math.min(found < BUSY_FROM ? PACE_MS : 2 * PACE_MS, this.#options.maxPollIntervalMs)
  }

  /** Returns undefined after a failure. */
  async #step(
    nowMs: number,
    isPoll: boolean,
    signal: AbortSignal,
  ): Promise<{ found: number; isMore: boolean } | undefined> {
    const { mover } = this
    const subscriptions = [...this.subscriptions]
    try {
      if (nowMs + 1 >= this.#dueAtMs) await this.#moveDelayed(signal)
      const request = this.#nextRequest(subscriptions, nowMs, isPoll)
      if (request.outbox !== null) await failpoint('queue.move.before')
      const send = (floorMs = 0) => step(this.#store, { ...request, floorMs }, { signal })
      const [summary, ...rows] = await (request.isCheck && request.outbox !== null
        ? this.#delayed.poll(send, ([{ due_ms }]) => [due_ms])
        : send())
      if (summary.moved) await failpoint('queue.move.after')
      const era = this.#era
      this.#era = summary.era ?? era
      if (request.isFull) this.#fullCheckAtMs = nowMs + FULL_CHECK_MS
      if (summary.is_lost || (era !== undefined && era !== this.#era))
        this.#fail(subscriptions, queueDataLost())
      else this.#deliver(subscriptions, request, rows)
      this.#plan(summary)
      mover?.report(summary.route === null ? undefined : otherRoute(summary.route))
      return { found: Math.max(rows.length, summary.moved ?? 0), isMore: summary.is_more === true }
    } catch (error) {
      if (signal.aborted) return undefined
      this.#fail([...this.subscriptions], error)
      this.#era = undefined
      this.wake()
      mover?.report(error)
      return undefined
    }
  }

  #nextRequest(subscriptions: readonly QueueSubscription[], nowMs: number, isPoll: boolean): StepRequest {
    const isCheck = nowMs >= this.#checkAtMs || this.#movedSinceCheck >= CHECK_MESSAGES
    if (isCheck) [this.#checkAtMs, this.#movedSinceCheck] = [nowMs + CHECK_MS, 0]
    const isFull = isCheck && nowMs >= this.#fullCheckAtMs
    const isUnattended = (isPoll || isCheck) && nowMs - this.#heardOfMoveAtMs >= CHECK_MS
    const moves = !this.#isFollowing || this.#isMoveDue || isUnattended
    const isSearch = this.#isSearchDue || isPoll || isCheck || !this.#listener?.working
    const positions = subscriptions.map(({ position }) => position)
    for (const subscription of subscriptions) subscription.isAnnounced = false
    this.#isSearchDue = this.#isMoveDue = false
    const head = isFull ? { ...this.#head, offset: '-1' } : this.#head
    const outbox = moves ? (this.mover?.outbox ?? null) : null
    return { outbox, sender: this.sender, isSearch, isCheck, isFull, head, tail: this.#tail, positions }
  }

  #plan({ moved, is_more, due_ms, end_offset, head_place = null }: StepSummary): void {
    if (moved === null) this.#isWoken = true // the other mover may have missed the latest commits
    if (moved === null || is_more) this.#isMoveDue = true
    this.#movedSinceCheck += moved ?? 0
    if (end_offset != null) this.#head = { offset: String(end_offset), place: head_place }
    if (due_ms !== null) this.#dueAtMs = this.#store.clock.monotonic() + Number(due_ms)
  }

  #deliver(
    subscriptions: readonly QueueSubscription[],
    { positions, tail }: StepRequest,
    rows: LogRow[],
  ): void {
    const found = subscriptions.map((): LogRow[] => [])
    for (const row of rows) found[Number(row.subscription) - 1]?.push(row)
    for (const [i, position] of positions.entries()) {
      const { topic } = position
      const own = found[i] as LogRow[]
      for (const row of own) {
        const offset = BigInt(row.log_offset)
        if (offset > (this.#tail?.offset ?? -1n))
          this.#tail = { topic, offset, appendedAtMs: row.appended_at_ms }
      }
      subscriptions[i]?.accept(own, position, tail?.offset)
    }
  }

  #fail(subscriptions: readonly QueueSubscription[], error: unknown): void {
    this.#tail = undefined
    for (const subscription of subscriptions) subscription.fail(error)
  }

  /** Moves one batch of due messages per partition to the outbox. The check that follows finds the rest. */
  async #moveDelayed(signal: AbortSignal): Promise<void> {
    this.#dueAtMs = Number.POSITIVE_INFINITY
    this.#checkAtMs = 0
    this.#isMoveDue = true
    const name = this.mover?.outbox
    if (name === undefined) return
    for (const { partition_no, delayed_ms } of await this.#store.read<DueTimes>(
      readDueTimes(this.#store, name, PARTITIONS, this.#delayed.ms),
    ))
      if (delayed_ms !== null && Number(delayed_ms) <= 0)
        await moveDue(this.#store, { name, partition: Number(partition_no), signal }, this.#delayed.ms)
  }

  #storeAcknowledgmentsIfDue(nowMs: number): void {
    const waiting = [...this.subscriptions].filter(({ acknowledged }) => acknowledged.length > 0)
    this.#ackAtMs =
      waiting.length === 0
        ? Number.POSITIVE_INFINITY
        : Math.min(this.#ackAtMs, nowMs + this.#options.ackIntervalMs)
    if (nowMs + 1 < this.#ackAtMs) return
    this.#ackAtMs = Number.POSITIVE_INFINITY
    this.storeAcknowledgments(waiting).catch((error: unknown) => {
      for (const subscription of waiting) subscription.fail(error)
    })
  }

  /** Deletes the acknowledged rows. Resolves when these and all earlier deletions have committed. */
  storeAcknowledgments(subscriptions: readonly QueueSubscription[]): Promise<void> {
    const store = this.#store
    const taken = subscriptions.map(({ acknowledged }) => acknowledged.splice(0))
    const rows = taken
      .flat()
      .map((row) => [row.groupId, row.partition, BigInt(row.offset), BigInt(row.appendedAtMs)])
    // A new server may have a message, but not its handler's commit. The next check then restarts the reads.
    const onSameServer =
      store.dialect.name === 'postgres'
        ? sql` and ${sql.raw(eraOfQueue(namesOf(store).nameOf('queue_pending')))} = ${this.#era ?? ''}`
        : sql``
    const stored = this.#acknowledging.then(async () => {
      if (rows.length === 0) return
      const key = sql.names(PENDING_KEY)
      const remove = sql`delete from ${store.table('queue_pending')} where (${key}) in (select ${key} from ${store.dialect.rowsAs('given', PENDING_KEY, rows)})${onSameServer}`
      await store.autocommit(replanned(remove), { timeoutMs: 10_000 })
      for (const [i, { length }] of taken.entries()) subscriptions[i]?.deleted(length)
    })
    this.#acknowledging = stored.catch(() => {})
    return stored
  }
}

const PENDING_KEY = [
  { name: 'group_id', type: 'bigint' },
  { name: 'partition_no', type: 'integer' },
  { name: 'log_offset', type: 'bigint' },
  { name: 'appended_at_ms', type: 'bigint' },
] as const

function queueDataLost(): HoldfastError<'STORE_UNAVAILABLE'> {
  return new HoldfastError('STORE_UNAVAILABLE', {
    reason:
      'the queue has lost commits, for example in a failover or a restore; resuming at the first unfinished message',
  })
}
