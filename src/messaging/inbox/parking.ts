/**
 * Parks the messages of failing and of busy keys in the store. In memory, they would use up the subscription's
 * `prefetch` and block the whole partition.
 *
 * The consumer inserts a failed message and the later messages of its key into `inbox_parked`, and then
 * acknowledges them. These rows form a key queue, which is named after the key. A message that needs no
 * ordering has its own key queue, named after its id. A key queue is in one of three states:
 *
 * - waiting: the key queue waits for the end of the retry pause, and then for a free handler. New messages of
 *   the key are parked too.
 * - resumed: a page of the key queue's messages is queued in the scheduler. The transaction that handles a
 *   message deletes its row. After another failure, the key queue is waiting again.
 * - removed: the last page is queued in the scheduler, and new messages queue behind it in memory.
 *
 * Invariants:
 * - A message is acknowledged only after its row is committed.
 * - No message overtakes a parked message of its key queue. Only the lease holder writes rows, and the next
 *   holder reads all key queue names before it subscribes.
 * - If a message arrives while the last page is being read, the key queue is not removed, because the read
 *   may have missed the new row.
 * - No key queue is removed before the first deliveries. They would wait behind its last page in memory, and
 *   RabbitMQ deletes a message that too many short-lived workers have returned.
 *
 * If a statement fails, the subscription ends. The next subscription rebuilds the key queues and their retry
 * times from the rows.
 */

import { setMaxListeners } from 'node:events'
import { orAbort } from '../../core/time/abort.ts'
import { deferred } from '../../core/time/deferred.ts'
import { type Alarm, after } from '../../core/time/timer.ts'
import type { LeaseEpoch } from '../../primitives/idempotency/record.ts'
import { hasOldSnapshot } from '../../primitives/worker/due-floor.ts'
import { primaryReader, type Reader } from '../../store/on-primary.ts'
import type { PrioritySemaphore } from '../../store/priority-semaphore.ts'
import type { Store } from '../../store/store.ts'
import type { Message } from '../broker/broker.ts'
import { claim } from '../queue/claim.ts'
import { holdLease } from './hold-lease.ts'
import { type InFlightMessage, newInFlight, pendingRowsOf } from './in-flight.ts'
import { PAGE_MAX } from './page.ts'
import {
  countKeyQueues,
  insertParked,
  type ParkedMessage,
  type ParkedWrite,
  type ParkingPlace,
  readParked,
  type StoredKeyQueue,
  updateParked,
} from './parked-rows.ts'

/**
 * The maximum number of keys with parked messages per partition. If more keys fail, their messages wait in
 * memory and count towards `prefetch`.
 */
const KEY_QUEUES_MAX = 100_000

/**
 * A database restore can bring back deleted rows of `inbox_parked`, so the consumer checks for them at these
 * intervals. The check is expensive while messages are parked, and then runs less often.
 */
const CHECK_MS = { withoutKeyQueues: 2_000, withKeyQueues: 30_000 }

interface ParkedKeyQueue {
  readonly name: string
  /** The retry state of the message that failed last. It is cleared when the retry is queued. */
  failed?: { readonly id: string; readonly state: Partial<InFlightMessage> } | undefined
  /** True if the key queue's first messages may have been in flight during a crash. */
  isSuspect: boolean
  /**
   * True if the key was parked because of its backlog rather than a failure. The limit on concurrent retries
   * then does not apply.
   */
  readonly isBusy?: boolean
  added: number
  /** Set while the key queue waits for the end of its pause. */
  alarm?: Alarm | undefined
}

interface ParkingOptions {
  readonly store: Store
  readonly place: ParkingPlace
  readonly lease: LeaseEpoch
  /** Aborts a write, because the lease is lost or the worker has no time left. */
  readonly signal: AbortSignal
  /** Limits how many parked keys are retried concurrently, so that some handlers stay free for other keys. */
  readonly turns: PrioritySemaphore
  /**
   * The upper limit for a retry delay that is read from the store. The stored delay can be too long if the
   * retry options have changed or the clock was set back.
   */
  readonly maxWaitMs: number
  /** Passes a message to the scheduler. */
  readonly resume: (key: string | null, work: InFlightMessage) => void
  /** Reports that the subscription is lost because of `error`, and ends it. */
  readonly lose: (error: unknown) => void
}

export class Parking {
  readonly #options: ParkingOptions
  readonly #keyQueues = new Map<string, ParkedKeyQueue>()
  readonly #closed = new AbortController()
  #unwritten: ParkedWrite[] = []
  /** Resolves when all messages added so far are written, or a write has failed. */
  #written: Promise<void> = Promise.resolve()
  #hasFailed = false
  /** Set until the attempt to subscribe has ended. */
  #subscribing: PromiseWithResolvers<void> | undefined = Promise.withResolvers()
  #sequence: bigint
  #opened = 0
  #resumed = 0
  #check: Alarm | undefined

  constructor(options: ParkingOptions) {
    this.#options = options
    setMaxListeners(0, this.#closed.signal) // one listener for each resumed key queue
    // Derive the first sequence number from the current time. If a restore brings back old rows, they then
    // sort before the new rows.
    this.#sequence = BigInt(Math.trunc(options.store.clock.now())) * 1_000n
  }

  get place(): ParkingPlace {
    return this.#options.place
  }

  get size(): number {
    return this.#keyQueues.size
  }

  get isFull(): boolean {
    return this.#keyQueues.size >= KEY_QUEUES_MAX
  }

  /** True if the partition has had parked messages under this lease. A restore can bring those rows back. */
  get wasUsed(): boolean {
    return this.#check !== undefined
  }

  start(
    stored: readonly StoredKeyQueue[],
    { hasCrashed, wasUsed }: { hasCrashed: boolean; wasUsed: boolean },
  ): void {
    for (const { key_queue: keyQueue, last, wait_ms, asked_ms } of stored) {
      if (BigInt(last) > this.#sequence) this.#sequence = BigInt(last)
      const maxWaitMs = Math.max(this.#options.maxWaitMs, Number(asked_ms))
      const waitMs = Math.min(Math.max(0, Number(wait_ms)), maxWaitMs)
      this.#open({ name: keyQueue, isSuspect: hasCrashed, added: 0 }, waitMs)
    }
    if (wasUsed) this.#check ??= this.#checkLater(0)
  }

  /** Call this when the subscription has opened, or has failed to. */
  afterSubscribing(): void {
    this.#subscribing?.resolve()
    this.#subscribing = undefined
  }

  /**
   * Parks a new message if a message with the same key or id is already parked. Returns true in that case.
   */
  append(work: InFlightMessage): boolean {
    if (this.#keyQueues.size === 0) return false
    const keyQueue =
      this.#keyQueues.get(keyQueueOf(work.message, false)) ??
      this.#keyQueues.get(keyQueueOf(work.message, true))
    if (keyQueue !== undefined) this.#add(keyQueue, work)
    return keyQueue !== undefined
  }

  /**
   * Parks a failed message and the messages queued behind it. With `isOrdered`, future messages of its key
   * are parked too.
   */
  park(
    works: readonly InFlightMessage[],
    { waitMs, isOrdered, isBusy = false }: { waitMs: number; isOrdered: boolean; isBusy?: boolean },
  ): void {
    const { message, attempt, storeFailures, losses, counted, hasRow, alone } = works[0] as InFlightMessage
    const failed = { id: message.id, state: { attempt, storeFailures, losses, counted, hasRow, alone } }
    const keyQueue = {
      name: keyQueueOf(message, isOrdered),
      failed,
      isBusy,
      isSuspect: isBusy && works.some((work) => work.redelivered),
      added: 0,
    }
    this.#open(keyQueue, waitMs)
    for (const [i, work] of works.entries()) {
      if (i === 0) this.#add(keyQueue, work, Math.ceil(waitMs))
      else if (!work.isParked) this.#add(keyQueue, work)
      else work.delivery.ack()
    }
  }

  /** Ends the retry pause of a key queue, at an operator's request. */
  retryNow(name: string): void {
    const keyQueue = this.#keyQueues.get(name)
    if (keyQueue?.alarm === undefined) return
    keyQueue.alarm.cancel()
    void this.#resume(keyQueue)
  }

  /**
   * Stops all retries, and waits until the messages parked so far are written, because the broker may delete them
   * instead of delivering them again. Later messages are left to the broker.
   */
  close(): Promise<void> {
    this.#closed.abort()
    this.#check?.cancel()
    for (const { alarm } of this.#keyQueues.values()) alarm?.cancel()
    return this.#written
  }

  #open(keyQueue: ParkedKeyQueue, waitMs: number): void {
    this.#keyQueues.get(keyQueue.name)?.alarm?.cancel()
    this.#keyQueues.set(keyQueue.name, keyQueue)
    this.#opened += 1
    if (this.#closed.signal.aborted) return
    keyQueue.alarm = after(this.#options.store.clock, waitMs, () => void this.#resume(keyQueue))
    this.#check ??= this.#checkLater(0)
  }

  #add(keyQueue: ParkedKeyQueue, work: InFlightMessage, waitMs = 0): void {
    if (this.#closed.signal.aborted) return
    keyQueue.added += 1
    this.#unwritten.push({ keyQueue: keyQueue.name, sequence: ++this.#sequence, work, waitMs })
    if (this.#unwritten.length === 1)
      this.#written = this.#written.then(() => this.#write()).catch((error: unknown) => this.#fail(error))
  }

  /** Stores the pending messages and acknowledges them. `prefetch` limits the size of the write. */
  async #write(): Promise<void> {
    if (this.#hasFailed) return
    const { store, lease, place, signal } = this.#options
    const writes = this.#unwritten
    this.#unwritten = []
    await store.transaction(
      async (tx) => {
        await holdLease(tx, lease)
        await insertParked(
          tx,
          place,
          writes.filter(({ work }) => !work.isParked),
        )
        for (const write of writes) if (write.work.isParked) await updateParked(tx, place, write)
        await claim(tx, pendingRowsOf(writes.map(({ work }) => work)), lease)
      },
      { isolation: 'read-committed', signal },
    )
    for (const { work } of writes) work.delivery.ack()
  }

  /** Retries the parked messages of one key, a page at a time. Stops if a message fails. Never rejects. */
  async #resume(keyQueue: ParkedKeyQueue): Promise<void> {
    keyQueue.alarm = undefined
    for (let limit = 1; this.#isCurrent(keyQueue); limit = PAGE_MAX) {
      const leave = keyQueue.isBusy ? undefined : await this.#options.turns.enter()
      this.#resumed += 1
      const wasLast =
        this.#isCurrent(keyQueue) &&
        (await this.#resumePage(keyQueue, limit).catch((error: unknown) => this.#fail(error)))
      this.#resumed -= 1
      leave?.()
      if (limit === PAGE_MAX) keyQueue.isSuspect = false
      if (wasLast) await this.#subscribing?.promise
    }
  }

  /** Returns true if the page was the last one. */
  async #resumePage(keyQueue: ParkedKeyQueue, limit: number): Promise<boolean> {
    const { name, added } = keyQueue
    await this.#written
    const { messages, isAll } = await this.#read((tx) =>
      readParked(tx, this.place, { keyQueue: name, limit }),
    )
    if (!this.#isCurrent(keyQueue)) return false
    const isLast = isAll && keyQueue.added === added
    if (isLast && this.#subscribing === undefined) this.#keyQueues.delete(name)
    const ends = messages.map((parked) => {
      const ended = deferred<void>()
      const key = name === keyQueueOf(parked.message, true) ? parked.message.key : null
      this.#options.resume(key, toInFlight(parked, keyQueue, ended.resolve))
      return ended.promise
    })
    keyQueue.failed = undefined
    await orAbort(Promise.all(ends), this.#closed.signal)
    return isLast
  }

  #isCurrent(keyQueue: ParkedKeyQueue): boolean {
    return !this.#closed.signal.aborted && this.#keyQueues.get(keyQueue.name) === keyQueue
  }

  #checkLater(waitedMs: number): Alarm {
    return after(this.#options.store.clock, CHECK_MS.withoutKeyQueues, async () => {
      const isDue = this.#keyQueues.size === 0 || waitedMs >= CHECK_MS.withKeyQueues
      // Skip the check while an old snapshot is open. The check would scan all dead rows, and it is not
      // needed, because the snapshot would not have survived a failover or a restore.
      if (isDue && !hasOldSnapshot(this.#options.store))
        await this.#checkKeyQueues().catch((error: unknown) => this.#fail(error))
      if (!this.#closed.signal.aborted)
        this.#check = this.#checkLater(isDue ? 0 : waitedMs + CHECK_MS.withoutKeyQueues)
    })
  }

  async #checkKeyQueues(): Promise<void> {
    const known = this.#keyQueues.size + this.#resumed
    const opened = this.#opened
    const stored = await this.#read((tx) => countKeyQueues(tx, this.place))
    if (stored > known + this.#opened - opened)
      throw new Error(
        'the store has parked messages that this consumer does not know about, for example after a failover or a restore',
      )
  }

  /** A stale page would let later messages overtake the missing ones. The guard against that is a write. */
  #read<T>(read: (tx: Reader) => Promise<T>): Promise<T> {
    const { store } = this.#options
    const options = { readOnly: !store.dialect.writableCte, signal: this.#closed.signal }
    return store.transaction((tx) => read(primaryReader(tx)), options)
  }

  /**
   * Ends the subscription after an error. Writes stop first, because parking further messages after a failed
   * write would break the order of a key.
   */
  #fail(error: unknown): void {
    this.#hasFailed = true
    if (this.#closed.signal.aborted) return
    void this.close()
    this.#options.lose(error)
  }
}

function keyQueueOf({ id, key }: Message, isOrdered: boolean): string {
  return isOrdered && key !== null ? `key ${key}` : `id ${id}`
}

function toInFlight(
  { message, attempt, begun, abandoned }: ParkedMessage,
  keyQueue: ParkedKeyQueue,
  ack: () => void,
): InFlightMessage {
  const redelivered = keyQueue.isSuspect || begun > 0
  return {
    ...newInFlight({ message, delivery: { ack }, redelivered, retried: undefined }),
    isParked: true,
    attempt,
    alone: begun > 0, // this attempt has started before but did not finish, which suggests a crash
    ...(keyQueue.failed?.id === message.id && keyQueue.failed.state),
    ...(abandoned && { abandoned, attempt: Math.max(1, attempt - 1), counted: true }),
  }
}
