/**
 * The one loop that serves all subscriptions of a queue in this process, and moves messages from the outbox
 * to the queue. step.ts has the statement, and step-planner.ts decides when it runs and what it does.
 *
 * A commit wakes only the leading mover. After a move, the leader sends a notification that lists the
 * subscriptions with new messages, so that only those read. It includes the range of offsets, so a missed
 * notification shows up as a gap. If another mover has received no such notification recently, it moves the
 * messages itself during its next poll, so no message waits for the leader's lease to expire.
 *
 * If a step fails or finds that the store has lost commits, all subscriptions end. New subscriptions start at
 * their first pending row.
 */

import { randomUUID } from 'node:crypto'
import { failpoint } from '../../core/diagnostics/failpoint.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import { Wakeup } from '../../core/time/wakeup.ts'
import type { Life } from '../../primitives/worker/background.ts'
import { DueFloor } from '../../primitives/worker/due-floor.ts'
import { WATCHED_POLL_MS, watchIdle } from '../../primitives/worker/idle-watch.ts'
import { batchPauseMs } from '../../store/engine/own-callback.ts'
import { quotedName } from '../../store/migrations/names.ts'
import type { Listening } from '../../store/notifications.ts'
import { replanned } from '../../store/sql/planner.ts'
import { eraOfQueue } from '../../store/sql/server-changes.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import type { LocalRelay } from '../local-relays.ts'
import { listenForCommits, QUEUE_NOTICE } from '../outbox/announcements.ts'
import { OUTBOX_PARTITIONS } from '../outbox/partitions.ts'
import { moveDue } from '../outbox/relay/due-work.ts'
import { type DueTimes, readDueTimes } from '../outbox/relay/relay-statements.ts'
import { otherRoute } from './route.ts'
import { type LogRow, needsStep, type StepRequest, step } from './step.ts'
import {
  type BegunStep,
  type LoopRole,
  StepPlanner,
  type StepResult,
  type StepTasks,
} from './step-planner.ts'
import type { QueueSubscription } from './subscription.ts'

/**
 * Parses the notification of a move: its first offset, the next offset, the `ctid` of the `queue_head` row,
 * and the subscriptions with new messages.
 */
const MOVED = /^queue \S+ (\d{1,18}) (\d{1,18}) (\(\d{1,9},\d{1,4}\)) (.*)$/
const PARTITIONS = Array.from({ length: OUTBOX_PARTITIONS }, (_, i) => i)

export interface LoopOptions {
  readonly minPollIntervalMs: number
  readonly maxPollIntervalMs: number
  readonly ackIntervalMs: number
  readonly isListening: boolean
}

/**
 * Makes the loop move an outbox's messages to the queue. `report` receives the error of each step, or
 * undefined.
 */
export interface Mover {
  readonly outbox: string
  isLeading: boolean
  report(error: unknown): void
}

export class QueueLoop implements LocalRelay {
  readonly subscriptions = new Set<QueueSubscription>()
  /** The prefix of this loop's own notifications, by which it recognizes and ignores them. */
  readonly sender = `${QUEUE_NOTICE}${randomUUID()}`
  mover: Mover | undefined
  readonly #store: Store
  readonly #options: LoopOptions
  readonly #delayed: DueFloor
  readonly #planner: StepPlanner
  readonly #wakeup = new Wakeup()
  #tail: StepRequest['tail']
  #head: StepRequest['head'] = { offset: '-1', place: null }
  #era: string | undefined
  #listener: Listening | undefined
  #unwatch: (() => void) | undefined
  #ackAtMs = Number.POSITIVE_INFINITY
  #acknowledging: Promise<void> = Promise.resolve()

  constructor(store: Store, options: LoopOptions) {
    this.#store = store
    this.#options = options
    this.#delayed = new DueFloor(store, 'outbox_later')
    const bounds = { minMs: options.minPollIntervalMs, maxMs: options.maxPollIntervalMs }
    this.#planner = new StepPlanner(bounds, store.clock)
  }

  expect(): void {}

  get isListening(): boolean {
    return this.#options.isListening
  }

  /**
   * Asks the loop to move messages from the outbox to the queue. Returns false if that is left to another
   * process. Without `partitions`, the loop also looks for delayed messages and lost commits.
   */
  wake(partitions?: readonly number[]): boolean {
    if (partitions !== undefined && this.#isFollowing) return false
    this.#requestStep({ isMove: true, isCheck: partitions === undefined })
    return !this.#isFollowing
  }

  /** Makes the loop's next iteration look for new messages for all subscriptions. */
  search(): void {
    this.#requestStep({ isSearch: true })
  }

  get #isFollowing(): boolean {
    return this.#listener?.working === true && !this.mover?.isLeading
  }

  get #role(): LoopRole {
    const isNotified = this.#listener?.working === true
    return { isNotified, isFollowing: this.#isFollowing, hasMover: this.mover !== undefined }
  }

  #requestStep(tasks?: Partial<StepTasks>): void {
    if (!this.#planner.isRequested) this.#wakeup.notify()
    this.#planner.request(tasks)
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
    if (names !== undefined) this.#planner.heardOfMove(this.#store.clock.monotonic())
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
    const planner = this.#planner
    const listener = this.isListening
      ? listenForCommits(this.#store, log, (notice) => this.#onNotice(notice))
      : undefined
    this.#listener = listener
    this.#era = undefined
    planner.restart()
    while (!stopping.aborted) {
      const nowMs = clock.monotonic()
      this.#storeAcknowledgmentsIfDue(nowMs)
      const isHungry = [...this.subscriptions].some((subscription) => subscription.isHungry)
      const stepAtMs = planner.nextAtMs(isHungry)
      if (stepAtMs - nowMs >= 1) {
        await this.#wakeup.wait(Math.min(stepAtMs, this.#ackAtMs) - nowMs, stopping)
        continue
      }
      this.#unwatch?.()
      const begun = planner.begin(nowMs, isHungry)
      const result = await this.#step(begun, aborting)
      if (result === undefined) planner.failed(clock.monotonic(), this.#role)
      else planner.succeeded(begun, result, clock.monotonic(), this.#role)
      planner.pauseUntil(nowMs + batchPauseMs(this.#store.dialect))
      this.#watchIfIdle()
    }
    this.#unwatch?.()
    await listener?.stop()
  }

  #watchIfIdle(): void {
    const planner = this.#planner
    if (planner.isRequested || [...this.subscriptions].some(({ position }) => position.isWanted)) return
    const store = this.#store
    const mayHaveWork = () => needsStep(store, this.mover?.outbox, this.#head, this.#delayed)
    const wake = (): void => {
      planner.pollNow()
      this.notify()
    }
    this.#unwatch = watchIdle({ store, mayHaveWork, wake }, planner.pollIntervalMs)
    if (this.#unwatch !== undefined) planner.postponePoll(WATCHED_POLL_MS)
  }

  /** Runs one iteration of the loop against the store. Returns undefined if it fails. */
  async #step(begun: BegunStep, signal: AbortSignal): Promise<StepResult | undefined> {
    const { mover } = this
    const subscriptions = [...this.subscriptions]
    try {
      if (begun.hasDelayed) await this.#moveDelayed(signal)
      const request = this.#nextRequest(subscriptions, begun)
      if (request.outbox !== null) await failpoint('queue.move.before')
      const send = (floorMs = 0) => step(this.#store, { ...request, floorMs }, { signal })
      const [summary, ...rows] = await (request.isCheck && request.outbox !== null
        ? this.#delayed.poll(send, ([{ due_ms }]) => [due_ms])
        : send())
      if (summary.moved) await failpoint('queue.move.after')
      const era = this.#era
      this.#era = summary.era ?? era
      if (summary.is_lost || (era !== undefined && era !== this.#era))
        this.#fail(subscriptions, queueDataLost())
      else this.#deliver(subscriptions, request, rows)
      const { moved, is_more, due_ms, end_offset, head_place = null } = summary
      if (end_offset != null) this.#head = { offset: String(end_offset), place: head_place }
      mover?.report(summary.route === null ? undefined : otherRoute(summary.route))
      const dueInMs = due_ms === null ? null : Number(due_ms)
      return { moved, read: rows.length, isMore: is_more === true, wasFull: request.isFull, dueInMs }
    } catch (error) {
      if (signal.aborted) return undefined
      this.#fail([...this.subscriptions], error)
      this.#era = undefined
      mover?.report(error)
      return undefined
    }
  }

  #nextRequest(subscriptions: readonly QueueSubscription[], begun: BegunStep): StepRequest {
    const { isMove, isSearch, isCheck, isFull } = this.#planner.takeTasks(begun, this.#role)
    const positions = subscriptions.map(({ position }) => position)
    for (const subscription of subscriptions) subscription.isAnnounced = false
    const head = isFull ? { ...this.#head, offset: '-1' } : this.#head
    const outbox = isMove ? (this.mover?.outbox ?? null) : null
    return { outbox, sender: this.sender, isSearch, isCheck, isFull, head, tail: this.#tail, positions }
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

  /**
   * Moves one batch of due delayed messages per partition to the outbox. The loop's next check for delayed
   * messages finds the rest.
   */
  async #moveDelayed(signal: AbortSignal): Promise<void> {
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
    // After a failover, the new server may have a message but lack its handler's commit, so the
    // acknowledgment must not be stored there. The loop's next check for lost commits restarts the reads.
    const onSameServer =
      store.dialect.name === 'postgres'
        ? sql` and ${sql.raw(eraOfQueue(quotedName(store, 'queue_pending')))} = ${this.#era ?? ''}`
        : sql``
    const stored = this.#acknowledging.then(async () => {
      if (rows.length === 0) return
      const key = sql.names(PENDING_KEY)
      const remove = sql`
        delete from ${store.table('queue_pending')}
        where (${key}) in (select ${key} from ${store.dialect.rowsAs('given', PENDING_KEY, rows)})
          ${onSameServer}`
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
