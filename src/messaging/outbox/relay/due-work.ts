/**
 * Handles delayed messages and retries of parked messages when they become due. This work runs concurrently
 * with the relay's reads, in small batches, so that it does not hold up new messages.
 *
 * Each round reads the due times of all held partitions and then does two things:
 * - It moves due messages from `outbox_later` to `outbox`. A partition gets its next batch only after the
 *   relay has read the previous one. A new message thus waits behind at most one batch.
 * - It starts retries, serving the partitions in turn. If a retry makes no progress, a pause follows. A topic
 *   that the broker keeps refusing thus cannot overload the process or the database.
 */

import { failpoint } from '../../../core/diagnostics/failpoint.ts'
import { CLOCK_TOLERANCE_MS } from '../../../core/time/clock-tolerance.ts'
import type { Activity } from '../../../primitives/worker/background.ts'
import { DueFloor, fromFloor } from '../../../primitives/worker/due-floor.ts'
import { replanned } from '../../../store/sql/planner.ts'
import { type SqlValue, sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'
import { advanceKeyQueues, moveInTransaction } from './parking.ts'
import { clearRouteFailures, type RelayPartition } from './partition.ts'
import { DUE_POLL_MS } from './polling.ts'
import type { RelayPublisher } from './publisher.ts'
import type { RelayContext } from './relay-context.ts'
import {
  type DueTimes,
  MOVED_COLUMNS,
  type OutboxProbe,
  type PartitionName,
  readDueTimes,
} from './relay-statements.ts'

/** The maximum number of delayed messages that one transaction moves to `outbox`. */
const MOVE_MAX = 50

/**
 * A pause lasts this many times as long as the work before it. The relay pauses after it has moved a full
 * batch of delayed messages, and after an unsuccessful retry.
 */
const PAUSE_FACTOR = 4

/** Limits the pause. If a retry runs longer than this, the next partition may start its own retry. */
const PAUSE_MAX_MS = 100

const NEVER = Number.POSITIVE_INFINITY

export class DueWork {
  /** The time of the next round, on the monotonic clock. */
  nextAtMs = 0
  /** The running check for due messages, if there is one. The promise never rejects. */
  running: Promise<void> | undefined
  /** The earliest due time that polls for delayed messages have to read. */
  readonly floor: DueFloor
  readonly #context: RelayContext
  readonly #publisher: RelayPublisher
  readonly #activity: Activity
  /** The longest possible retry delay. A longer delay in the store means that the store's clock was wrong. */
  readonly #maxWaitMs: number
  #pausedUntilMs = 0

  constructor(context: RelayContext, publisher: RelayPublisher) {
    this.#context = context
    this.floor = new DueFloor(context.store, 'outbox_later')
    this.#publisher = publisher
    this.#activity = context.life.activity('find delayed and parked messages')
    this.#maxWaitMs = Math.ceil(context.options.retry.maxDelayMs) + CLOCK_TOLERANCE_MS
  }

  requestCheck(): void {
    this.nextAtMs = 0
  }

  /**
   * Postpones the next check for due messages, because the query `probeOutbox` does the same check. Call this
   * before the query. A later call could postpone the retry of a message that has just been parked.
   */
  beforeProbe(pollPauseMs: number): void {
    if (this.running === undefined && this.nextAtMs > this.#now())
      this.nextAtMs = this.#now() + 2 * pollPauseMs + DUE_POLL_MS
  }

  /** Schedules the next check for the earliest due time in the result of `probeOutbox`. */
  afterProbe(seen: OutboxProbe | undefined): void {
    for (const waitMs of [seen?.delayed_ms, seen?.parked_ms])
      if (waitMs != null) this.nextAtMs = Math.min(this.nextAtMs, this.#now() + Number(waitMs))
    if (Number(seen?.parked_max_ms) > this.#maxWaitMs) this.nextAtMs = 0
  }

  /** Starts to handle the messages that are due, and schedules the next check. */
  start(): void {
    const context = this.#context
    // Set `nextAtMs` before the read. If a message is parked during the read, the relay requests an earlier
    // check, and this assignment must not overwrite that request.
    this.nextAtMs = this.#now() + DUE_POLL_MS
    this.running = this.#round()
      .then(
        () => this.#activity.succeeded(),
        (error) => {
          if (context.life.stopping.aborted) return
          this.nextAtMs = this.#now() + this.#activity.failed(error)
        },
      )
      .finally(() => {
        this.running = undefined
        context.wakeup.notify()
      })
  }

  async #round(): Promise<void> {
    const { partitions } = this.#context
    const rows = await this.#readDueTimes()
    const nowMs = this.#now()
    const toTime = (waitMs: SqlValue): number => (waitMs === null ? NEVER : nowMs + Number(waitMs))
    const times = rows.flatMap(({ partition_no, delayed_ms, parked_ms }) => {
      const partition = partitions.get(Number(partition_no))
      return partition ? [{ partition, moveAtMs: toTime(delayed_ms), retryAtMs: toTime(parked_ms) }] : []
    })
    for (const { partition, retryAtMs } of times.sort(
      (a, b) => a.partition.retriedAtMs - b.partition.retriedAtMs,
    ))
      this.#retry(partition, retryAtMs)
    for (const { partition, moveAtMs } of times) await this.#move(partition, moveAtMs)
  }

  /**
   * Reads the due times of each partition. If a retry is more than `maxWaitMs` away, its time is wrong, so
   * this method makes it due now.
   */
  async #readDueTimes(): Promise<readonly DueTimes[]> {
    const { store, outbox, partitions } = this.#context
    const read = (floorMs: number) =>
      store.read<DueTimes>(readDueTimes(store, outbox, [...partitions.keys()], floorMs))
    const rows = await this.floor.poll(read, (found) => found.map((row) => row.delayed_ms))
    const misdated = rows.filter((row) => Number(row.parked_max_ms) > this.#maxWaitMs)
    for (const row of misdated)
      await advanceKeyQueues(store, { name: outbox, partition: Number(row.partition_no) }, this.#maxWaitMs)
    return misdated.length === 0 ? rows : read(this.floor.ms)
  }

  #retry(partition: RelayPartition, dueAtMs: number): void {
    const route = partition.parked
    if (!partition.isOpen || route.isBusy) return
    if (dueAtMs === NEVER) clearRouteFailures(route)
    const nowMs = this.#now()
    if (!this.#isDue(Math.max(dueAtMs, route.pausedUntilMs, this.#pausedUntilMs))) return
    this.#pausedUntilMs = nowMs + PAUSE_MAX_MS
    partition.retriedAtMs = nowMs
    void this.#publisher.retry(partition).then((hasAdvanced) => {
      this.#pausedUntilMs = hasAdvanced ? 0 : this.#now() + this.#pauseMs(nowMs)
      this.nextAtMs = 0
      this.#context.wakeup.notify()
    })
  }

  async #move(partition: RelayPartition, dueAtMs: number): Promise<void> {
    const { store, outbox, wakeup } = this.#context
    if (!partition.isOpen || partition.lastMovedId !== undefined || !this.#isDue(dueAtMs)) return
    const startedMs = this.#now()
    const ids = await moveDue(
      store,
      { name: outbox, partition: partition.id, signal: partition.signal },
      this.floor.ms,
    )
    partition.lastMovedId = ids.at(-1)
    await failpoint('outbox.relay.moved')
    partition.dirty = true
    wakeup.notify()
    if (ids.length === MOVE_MAX) await store.clock.sleep(this.#pauseMs(startedMs))
  }

  #pauseMs(startedMs: number): number {
    return Math.min(PAUSE_FACTOR * (this.#now() - startedMs), PAUSE_MAX_MS)
  }

  /** Returns true if `atMs` has been reached. Otherwise schedules a round for that time. */
  #isDue(atMs: number): boolean {
    if (atMs <= this.#now()) return true
    this.nextAtMs = Math.min(this.nextAtMs, atMs)
    return false
  }

  #now(): number {
    return this.#context.store.clock.monotonic()
  }
}

/**
 * Moves one batch of due messages from `outbox_later` to `outbox`, earliest first. Skips rows that another
 * relay is moving. Returns the ids of the moved messages.
 */
export function moveDue(store: Store, at: PartitionName, floorMs = 0): Promise<string[]> {
  const { name, partition } = at
  const { dialect } = store
  const later = store.table('outbox_later')
  const lock = sql`
    select id, message_id
    from ${later}
    where partition_no = ${partition}
      and name = ${name}
      ${fromFloor(store, sql`due_at_ms`, floorMs)}
      and due_at_ms <= (select ${dialect.nowMs})
    order by due_at_ms, id
    limit ${MOVE_MAX}
    ${dialect.forUpdate({ skipLocked: dialect.skipLocked })}`
  return moveInTransaction(store, at, async (tx) => {
    const due = await tx.query<{ id: SqlValue; message_id: string }>(replanned(lock))
    if (due.length === 0) return []
    const ids = due.map(({ id }) => id)
    const rows = sql`from ${later} where ${dialect.isOneOf(sql`id`, 'bigint', ids)}`
    await tx.execute(
      replanned(sql`
        insert into ${store.table('outbox')} (${MOVED_COLUMNS}, ready_at_ms)
        select ${MOVED_COLUMNS}, due_at_ms ${rows}
        order by due_at_ms, id`),
    )
    await failpoint('outbox.relay.moving')
    await tx.execute(replanned(sql`delete ${rows}`))
    return due.map((row) => row.message_id)
  })
}
