import { failpoint } from '../../../core/diagnostics/failpoint.ts'
import { isPermanent } from '../../../core/errors/errors.ts'
import { Wakeup } from '../../../core/time/wakeup.ts'
import type { Activity } from '../../../primitives/worker/background.ts'
import { batchPauseMs } from '../../../store/engine/own-callback.ts'
import type { RelayPartition } from './partition.ts'
import type { RelayContext } from './relay-context.ts'
import {
  deleteMessages,
  findOutboxRows,
  identityOfRow,
  type OutboxRowIdentity,
  type ReadyRow,
} from './relay-statements.ts'

/** The deleter stops adding batches to a DELETE when it has reached this many rows. */
const DELETE_MAX = 5_000

/**
 * The minimum interval between two deletes, unless a full batch is waiting. It lets many messages share one
 * COMMIT. If the process crashes before a delete, the messages are published again.
 */
const DELETE_EVERY_MS = 50

/** If another transaction has locked some rows, their deletion is retried after this pause. */
const DELETE_AGAIN_MS = 1_000

/** The delete has a timeout, because a suspended process may hold locks on the rows. */
const DELETE_OPTIONS = { isolation: 'read-committed', timeoutMs: 2_000 } as const

/** Messages of one partition that the broker has stored. */
interface Stored {
  readonly partition: RelayPartition
  readonly rows: readonly OutboxRowIdentity[]
  /** True if another transaction had locked these rows during the last attempt. */
  readonly isContended: boolean
}

const NONE: ReadonlySet<string> = new Set()

/**
 * Deletes messages that the broker has stored. It runs in the background, so that a slow COMMIT does not
 * delay reading or publishing.
 */
export class Deleter {
  /** The number of messages that wait to be deleted. Excludes rows that were skipped because of a lock. */
  inFlight = 0
  /** Resolves when the queue is empty. */
  running: Promise<void> | undefined
  readonly #context: RelayContext
  readonly #deleting: Activity
  readonly #queue: Stored[] = []
  readonly #batchFull = new Wakeup()
  #waiting = 0
  #nextAtMs = 0

  constructor(context: RelayContext) {
    this.#context = context
    // The back-off is shorter than usual, because `stop` waits for the deletes.
    this.#deleting = context.life.activity('delete published messages', { maxDelayMs: 1_000 })
  }

  /** Excludes `rows` from all further reads, and deletes them soon. */
  add(partition: RelayPartition, rows: readonly ReadyRow[]): void {
    // Keep only the identifying columns, so that the payloads can be garbage-collected.
    const identities = rows.map(({ partition_no, sequence, message_id, published_at_ms, server_run }) => ({
      server_run,
      partition_no,
      sequence,
      message_id,
      published_at_ms,
    }))
    for (const row of identities) partition.deleting.add(row)
    this.inFlight += identities.length
    this.#waiting += identities.length
    if (this.#waiting >= this.#context.options.batchSize) this.#batchFull.notify()
    this.#push({ partition, rows: identities, isContended: false })
  }

  #push(stored: Stored): void {
    this.#queue.push(stored)
    this.running ??= this.#run()
  }

  /** Deletes the queued rows in batches until the queue is empty. Never rejects. */
  async #run(): Promise<void> {
    const { life, wakeup } = this.#context
    while (this.#queue.length > 0) {
      await this.#waitForMoreRows()
      const batch = this.#nextBatch()
      const rows = batch.flatMap((stored) => stored.rows)
      let locked: ReadonlySet<string>
      try {
        const isContended = this.#deleting.failures > 0 || batch.some((stored) => stored.isContended)
        locked = await this.#delete(rows, isContended)
        await failpoint('outbox.relay.deleted')
        this.#deleting.succeeded()
      } catch (error) {
        // Abandon the delete. This relay no longer reads these rows, and the next holder of the partition
        // publishes them again.
        if (isPermanent(error) || batch.every(({ partition }) => partition.signal.aborted)) {
          this.#drop(batch)
          continue
        }
        await life.clock.sleep(this.#deleting.failed(error), life.aborting).catch(() => {})
        continue
      }
      this.#queue.splice(0, batch.length)
      for (const stored of batch) this.#deleted(stored, locked)
      wakeup.notify()
    }
    this.running = undefined
  }

  /** Waits for the interval between two deletes, so that one DELETE can cover more rows. */
  async #waitForMoreRows(): Promise<void> {
    const { life, options, store } = this.#context
    const waitMs = this.#nextAtMs - life.clock.monotonic()
    if (waitMs > 0 && this.#waiting < options.batchSize) await this.#batchFull.wait(waitMs, life.stopping)
    // With only one batch in flight, the next read waits for this delete, so no further rows can arrive.
    const intervalMs = options.inFlight === 1 ? 0 : DELETE_EVERY_MS
    this.#nextAtMs = life.clock.monotonic() + Math.max(intervalMs, batchPauseMs(store.dialect))
    this.#waiting = 0
  }

  #nextBatch(): Stored[] {
    let taken = 0
    for (let count = 0; taken < this.#queue.length && count < DELETE_MAX; taken++) {
      const { rows } = this.#queue[taken] as Stored
      if (rows[0]?.server_run !== this.#queue[0]?.rows[0]?.server_run) break
      count += rows.length
    }
    return this.#queue.slice(0, taken)
  }

  #drop(batch: readonly Stored[]): void {
    this.#queue.splice(0, batch.length)
    for (const { rows, isContended } of batch) if (!isContended) this.inFlight -= rows.length
    this.#deleting.ended()
  }

  #deleted({ partition, rows, isContended }: Stored, locked: ReadonlySet<string>): void {
    if (!isContended) this.inFlight -= rows.length
    const isLocked = (row: OutboxRowIdentity): boolean => locked.size > 0 && locked.has(identityOfRow(row))
    const left = rows.filter(isLocked)
    partition.deleted(left.length === 0 ? rows : rows.filter((row) => !isLocked(row)))
    if (left.length > 0) void this.#retryLater({ partition, rows: left, isContended: true })
  }

  /** Queues locked rows for deletion again after a pause. Reads keep skipping these rows during the pause. */
  async #retryLater(stored: Stored): Promise<void> {
    const { clock, stopping } = this.#context.life
    await clock.sleep(DELETE_AGAIN_MS, stopping).catch(() => {})
    if (stopping.aborted || stored.partition.signal.aborted) stored.partition.deleted(stored.rows)
    else this.#push(stored)
  }

  /**
   * Deletes the rows. Returns the identities of the rows that could not be deleted.
   *
   * With `skipLocked`, skips locked rows instead of waiting. This is needed after this relay has taken over a
   * partition, because the previous relay may be suspended in the middle of its own DELETE.
   */
  async #delete(rows: readonly OutboxRowIdentity[], skipLocked: boolean): Promise<ReadonlySet<string>> {
    const { store, outbox } = this.#context
    return store.transaction(async (tx) => {
      if (!skipLocked) {
        await tx.execute(deleteMessages(store, outbox, rows))
        await failpoint('outbox.relay.deleting')
        return NONE
      }
      const find = async (lock: boolean): Promise<ReadonlySet<string>> =>
        new Set(
          (await tx.query<OutboxRowIdentity>(findOutboxRows(store, outbox, rows, { lock }))).map(
            identityOfRow,
          ),
        )
      const locked = await find(true)
      const free = rows.filter((row) => locked.has(identityOfRow(row)))
      if (free.length > 0) await tx.execute(deleteMessages(store, outbox, free))
      return find(false)
    }, DELETE_OPTIONS)
  }
}
