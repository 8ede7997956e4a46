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
import { replanned } from '../../store/sql/replanned.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import type { LocalRelay } from '../local-relays.ts'
import { listenForCommits, QUEUE_NOTICE } from '../outbox/announcements.ts'
import { moveDue } from '../outbox/relay/due-work.ts'
import { type DueTimes, readDueTimes } from '../outbox/relay/relay-statements.ts'
import { OUTBOX_PARTITIONS } from '../outbox/tables.ts'
import { otherRoute } from './route.ts'
import { type LogRow, type StepRequest, type StepSummary, step } from './step.ts'
import type { QueueSubscription } from './subscription.ts'

const PACE_MS = 10
/** After a step with this many messages, the pause is twice as long. Steps then compete with handlers. */
const BUSY_FROM = 4
/** The interval between checks. It is shorter than the idle poll, so that each of those is a check. */
const CHECK_MS = 900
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
  report(error: unknown): void
}

export class QueueLoop implements LocalRelay {
  readonly subscriptions = new Set<QueueSubscription>()
  /** The payload of this loop's notifications, which it ignores itself. */
  readonly sender = `${QUEUE_NOTICE}${randomUUID()}`
  mover: Mover | undefined
  readonly #store: Store
  readonly #options: LoopOptions
  readonly #wakeup = new Wakeup()
  #tail: StepRequest['tail']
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
  }

  expect(): void {}

  /** Requests a step. Without `partitions`, the step also looks for delayed messages and lost commits. */
  wake(partitions?: readonly number[]): boolean {
    if (partitions === undefined) this.#checkAtMs = 0
    if (!this.#isWoken) this.#wakeup.notify()
    this.#isWoken = true
    return true
  }

  /** Makes the loop look at its subscriptions again. */
  notify(): void {
    this.#wakeup.notify()
  }

  async run({ clock, stopping, aborting, log }: Life): Promise<void> {
    const { minPollIntervalMs: minMs, maxPollIntervalMs: maxMs, isListening } = this.#options
    const onNotification = (payload: string | undefined) =>
      payload === this.sender || this.wake(payload ? PARTITIONS : undefined)
    const listener = isListening ? listenForCommits(this.#store, log, onNotification) : undefined
    listener?.start()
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
      const result = await this.#step(nowMs, aborting)
      failures = result === undefined ? failures + 1 : 0
      isMore = result?.isMore === true
      const found = result?.found ?? 0
      pausedUntilMs = this.#pauseAfter(nowMs, found, failures)
      // A poll can be just ahead of a notification. That is no reason to poll faster.
      const isAnnounced = listener?.working && (this.#isWoken || nowMs - this.#wokenAtMs < maxMs)
      polls.recordPoll(isPoll && found > 0 && !isAnnounced, clock.monotonic(), {
        minMs,
        maxMs,
      })
      // SQLite is synchronous, so a backlog would otherwise block timers and requests.
      if (this.#store.dialect.singleWriter) await new Promise(setImmediate)
    }
    await listener?.stop()
  }

  /** Returns the earliest time for the next step, unless there is a backlog. */
  #pauseAfter(startMs: number, found: number, failures: number): number {
    const { clock } = this.#store
    if (failures > 0) return clock.monotonic() + backoffMs(failures, RETRY_BACKOFF, clock)
    return startMs + Math.min(found < BUSY_FROM ? PACE_MS : 2 * PACE_MS, this.#options.maxPollIntervalMs)
  }

  /** Returns undefined after a failure. */
  async #step(nowMs: number, signal: AbortSignal): Promise<{ found: number; isMore: boolean } | undefined> {
    const { mover, sender } = this
    const subscriptions = [...this.subscriptions]
    try {
      if (nowMs + 1 >= this.#dueAtMs) await this.#moveDelayed(signal)
      const isCheck = nowMs >= this.#checkAtMs
      if (isCheck) this.#checkAtMs = nowMs + CHECK_MS
      const positions = subscriptions.map(({ position }) => position)
      const request = { outbox: mover?.outbox ?? null, sender, isCheck, tail: this.#tail, positions }
      if (mover !== undefined) await failpoint('queue.move.before')
      const [summary, ...rows] = await step(this.#store, request, { signal })
      if (summary.moved) await failpoint('queue.move.after')
      if (summary.is_lost) this.#fail(subscriptions, queueDataLost())
      else this.#deliver(subscriptions, request, rows)
      this.#plan(summary)
      mover?.report(summary.route === null ? undefined : otherRoute(summary.route))
      return { found: Math.max(rows.length, summary.moved ?? 0), isMore: summary.is_more === true }
    } catch (error) {
      if (signal.aborted) return undefined
      this.#fail([...this.subscriptions], error)
      this.wake()
      mover?.report(error)
      return undefined
    }
  }

  #plan({ moved, due_ms }: StepSummary): void {
    if (moved === null) this.#isWoken = true // the other mover may have missed the latest commits
    if (due_ms !== null) this.#dueAtMs = this.#store.clock.monotonic() + Number(due_ms)
  }

  #deliver(subscriptions: readonly QueueSubscription[], { positions }: StepRequest, rows: LogRow[]): void {
    const found = subscriptions.map((): LogRow[] => [])
    for (const row of rows) found[Number(row.subscription) - 1]?.push(row)
    for (const [i, { topic, limit }] of positions.entries()) {
      const own = found[i] as LogRow[]
      for (const row of own) {
        const offset = BigInt(row.log_offset)
        if (offset > (this.#tail?.offset ?? -1n))
          this.#tail = { topic, offset, appendedAtMs: row.appended_at_ms }
      }
      subscriptions[i]?.accept(own, limit)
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
    const name = this.mover?.outbox
    if (name === undefined) return
    for (const { partition_no, delayed_ms } of await this.#store.read<DueTimes>(
      readDueTimes(this.#store, name, PARTITIONS),
    ))
      if (delayed_ms !== null && Number(delayed_ms) <= 0)
        await moveDue(this.#store, { name, partition: Number(partition_no), signal })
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
    const stored = this.#acknowledging.then(async () => {
      if (rows.length === 0) return
      const key = sql.names(PENDING_KEY)
      const remove = sql`delete from ${store.table('queue_pending')} where (${key}) in (select ${key} from ${store.dialect.rowsAs('given', PENDING_KEY, rows)})`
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
