/**
 * Work that becomes due: delayed messages, and retries of parked messages. It runs beside the reads, in portions that are
 * too small to delay new messages.
 *
 * - Delayed messages move to `outbox`. A partition receives the next portion after the relay has read the last one, so a
 *   new message waits behind one portion at most, however many are due.
 * - Partitions take turns with their retries. A retry that achieves nothing is followed by a rest, so a refused
 *   topic does not occupy the process and the database.
 */
import { CLOCK_TOLERANCE_MS } from '../core/clock-tolerance.ts'
import { failpoint } from '../core/failpoint.ts'
import { replanned } from '../store/replanned.ts'
import { type SqlValue, sql } from '../store/sql.ts'
import type { Store } from '../store/store.ts'
import type { Activity } from '../worker/background.ts'
import { advanceLanes, moveInTransaction, type PartitionName } from './parking.ts'
import type { RelayPartition } from './partition.ts'
import type { RelayPublisher } from './publisher.ts'
import type { RelayContext } from './relay-context.ts'
import { type DueTimes, MOVED_COLUMNS, readDueTimes } from './relay-statements.ts'

/** A delayed message of another process is noticed within this time, or within the pause between two polls. */
export const DUE_POLL_MS = 1_000

/** Delayed messages that one transaction makes ready. */
const MOVE_MAX = 50

/** The rest after a full portion, or after a retry that achieved nothing, as a multiple of its duration. */
const REST_FACTOR = 4

/** The longest rest, and the longest time for which a slow retry delays those of other partitions. */
const REST_MAX_MS = 100

const NEVER = Number.POSITIVE_INFINITY

export class DueWork {
  /** The round that runs now. Never rejects. */
  running: Promise<void> | undefined
  readonly #context: RelayContext
  readonly #publisher: RelayPublisher
  readonly #activity: Activity
  #restUntilMs = 0
  #drainStartedMs: number
  #owesRetry = false
  /** The retries that run now, and when each became due. */
  readonly #retrying = new Map<RelayPartition, number>()

  constructor(context: RelayContext, publisher: RelayPublisher) {
    this.#context = context
    this.#publisher = publisher
    this.#activity = context.life.activity('find delayed and parked messages')
    this.#drainStartedMs = this.#now()
  }

  /** False while a round runs, or while a retry that was due at the start of the last drain has not ended. */
  get isIdle(): boolean {
    return (
      this.running === undefined &&
      !this.#owesRetry &&
      Math.min(...this.#retrying.values()) > this.#drainStartedMs
    )
  }

  /** A lane that waits longer was postponed while the store's clock was ahead. */
  get waitMaxMs(): number {
    return Math.ceil(this.#context.options.retry.capMs) + CLOCK_TOLERANCE_MS
  }

  startDrain(): void {
    this.#drainStartedMs = this.#now()
  }

  /** Starts a round, which sets the time of the next one. */
  start(): void {
    const context = this.#context
    // Before the read, because a message that is parked meanwhile asks for an earlier round.
    context.nextDueAtMs = this.#now() + DUE_POLL_MS
    this.#owesRetry = false
    this.running = this.#round()
      .then(
        () => this.#activity.succeeded(),
        (error) => {
          if (context.life.stopping.aborted) return
          context.lastError = error
          context.nextDueAtMs = this.#now() + this.#activity.failed(error)
        },
      )
      .finally(() => {
        this.running = undefined
        context.bell.ring()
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

  /** Corrects lanes that wait too long before it returns their times. */
  async #readDueTimes(): Promise<readonly DueTimes[]> {
    const { store, outbox, partitions } = this.#context
    const statement = readDueTimes(store, outbox.name, [...partitions.keys()])
    const rows = await store.read<DueTimes>(statement)
    const misdated = rows.filter((row) => Number(row.parked_max_ms) > this.waitMaxMs)
    for (const row of misdated)
      await advanceLanes(store, { name: outbox.name, partition: Number(row.partition_no) }, this.waitMaxMs)
    return misdated.length === 0 ? rows : store.read<DueTimes>(statement)
  }

  #retry(partition: RelayPartition, dueAtMs: number): void {
    const route = partition.parked
    if (!partition.isOpen || route.isBusy) return
    if (dueAtMs === NEVER) route.clear()
    const nowMs = this.#now()
    const readyAtMs = Math.max(dueAtMs, route.pausedUntilMs)
    // A drain that also ran the retries of its own failures might never end.
    if (this.#context.options.manual && readyAtMs > this.#drainStartedMs) return
    if (!this.#isDue(Math.max(readyAtMs, this.#restUntilMs))) {
      this.#owesRetry ||= readyAtMs <= this.#drainStartedMs
      return
    }
    this.#restUntilMs = nowMs + REST_MAX_MS
    partition.retriedAtMs = nowMs
    this.#retrying.set(partition, readyAtMs)
    void this.#publisher.retry(partition).then((hasAdvanced) => {
      this.#restUntilMs = hasAdvanced ? 0 : this.#now() + this.#restMs(nowMs)
      this.#retrying.delete(partition)
      this.#context.nextDueAtMs = 0
      this.#context.bell.ring()
    })
  }

  async #move(partition: RelayPartition, dueAtMs: number): Promise<void> {
    const { store, outbox, bell } = this.#context
    if (!partition.isOpen || partition.lastMovedId !== undefined || !this.#isDue(dueAtMs)) return
    const startedMs = this.#now()
    const ids = await moveDue(store, { name: outbox.name, partition: partition.id, signal: partition.signal })
    partition.lastMovedId = ids.at(-1)
    await failpoint('outbox.relay.moved')
    partition.dirty = true
    bell.ring()
    if (ids.length === MOVE_MAX) await store.clock.sleep(this.#restMs(startedMs))
  }

  #restMs(startedMs: number): number {
    return Math.min(REST_FACTOR * (this.#now() - startedMs), REST_MAX_MS)
  }

  /** Returns true if the time has come. Otherwise it asks for a round at that time. */
  #isDue(atMs: number): boolean {
    if (atMs <= this.#now()) return true
    this.#context.nextDueAtMs = Math.min(this.#context.nextDueAtMs, atMs)
    return false
  }

  #now(): number {
    return this.#context.store.clock.monotonic()
  }
}

/**
 * Makes the first delayed messages ready that are due, in the order of their times. Skips rows that another relay is
 * moving. Returns the ids of the messages.
 */
export function moveDue(store: Store, at: PartitionName): Promise<string[]> {
  const { name, partition } = at
  const { dialect } = store
  const later = store.table('outbox_later')
  const lock = sql`select id, message_id from ${later} where partition_no = ${partition} and name = ${name}
    and due_at_ms <= (select ${dialect.nowMs}) order by due_at_ms, id limit ${MOVE_MAX}${dialect.forUpdate({ skipLocked: dialect.skipLocked })}`
  return moveInTransaction(store, at, async (tx) => {
    const due = await tx.query<{ id: SqlValue; message_id: string }>(replanned(lock))
    if (due.length === 0) return []
    const ids = due.map(({ id }) => id)
    const rows = sql`from ${later} where ${dialect.isOneOf(sql`id`, 'bigint', ids)}`
    await tx.execute(
      replanned(
        sql`insert into ${store.table('outbox')} (${MOVED_COLUMNS}) select ${MOVED_COLUMNS} ${rows} order by due_at_ms, id`,
      ),
    )
    await failpoint('outbox.relay.moving')
    await tx.execute(replanned(sql`delete ${rows}`))
    return due.map((row) => row.message_id)
  })
}
