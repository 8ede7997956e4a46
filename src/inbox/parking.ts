/**
 * Keeps the messages of failing keys in the store, so that they do not fill the prefetch and stop their partition.
 *
 * A failed message and the messages behind it are inserted into `inbox_parked` and then acknowledged. They form a lane,
 * which is named after their key, or after the id of a message that has no order. Memory holds only the lane's name.
 *
 * - waiting: from a failure until its pause has passed and the lane has a turn. New messages of the key are parked too.
 * - resumed: the scheduler has a page of the lane. The transaction that finishes a message deletes its row. After a failure
 *   the lane waits again.
 * - gone: the scheduler has the last page, and new messages queue behind that page.
 *
 * Invariants: a message is acknowledged only after its row is committed. Rows are written under the lease, and the next
 * holder reads the names of all lanes before it subscribes, so no message overtakes a parked one. A lane is gone only if
 * nothing was added to it during the read of its last page, because that read may have missed the new row.
 *
 * A failed statement ends the subscription. The next subscription starts from the rows, which include the end of each
 * pause, and from the broker's position.
 */
import { setMaxListeners } from 'node:events'
import type { Message } from '../broker/index.ts'
import { orAbort } from '../core/abort.ts'
import { deferred } from '../core/deferred.ts'
import { type Alarm, after } from '../core/timer.ts'
import type { LeaseEpoch } from '../effects/index.ts'
import type { Store, Transaction } from '../store/index.ts'
import type { PrioritySemaphore } from '../store/priority-semaphore.ts'
import { holdLease } from './hold-lease.ts'
import { PAGE_MAX } from './page.ts'
import {
  countLanes,
  insertParked,
  type ParkedMessage,
  type ParkedWrite,
  type ParkingPlace,
  readParked,
  type StoredLane,
  updateParked,
} from './parked-rows.ts'
import { newWork, type Work } from './work.ts'

/** Lanes of one partition. Further failing keys wait in memory, within the prefetch. */
const LANES_MAX = 100_000

/** Intervals of the search for rows that came back with a restored store. With lanes it reads many rows. */
const CHECK_MS = { withoutLanes: 2_000, withLanes: 30_000 }

interface ParkedLane {
  readonly name: string
  /** The state of the message that failed last, until it is resumed. */
  failed?: { readonly id: string; readonly state: Partial<Work> } | undefined
  /** The first page may have been in flight in a crash. */
  isSuspect: boolean
  added: number
  alarm?: Alarm
}

export interface ParkingOptions {
  readonly store: Store
  readonly place: ParkingPlace
  readonly lease: LeaseEpoch
  /** Limits the resumed lanes of the consumer, so that retries leave handlers for other keys. */
  readonly turns: PrioritySemaphore
  /** Limits a stored pause, which may stem from other options or from a clock that was set back since. */
  readonly waitMaxMs: number
  /** Passes a message to the scheduler. */
  readonly resume: (key: string | null, work: Work) => void
  /** Ends the subscription. */
  readonly lose: (error: unknown) => void
}

export class Parking {
  readonly #options: ParkingOptions
  readonly #lanes = new Map<string, ParkedLane>()
  readonly #closed = new AbortController()
  #unwritten: ParkedWrite[] = []
  /** Resolves when everything that was added so far is written, or the parking is closed. */
  #written: Promise<void> = Promise.resolve()
  #sequence: bigint
  #opened = 0
  #resumed = 0
  #check: Alarm | undefined

  constructor(options: ParkingOptions) {
    this.#options = options
    setMaxListeners(0, this.#closed.signal) // one listener for each resumed lane
    // Starts at the time, so that rows which come back with a restored store sort before new rows.
    this.#sequence = BigInt(Math.trunc(options.store.clock.now())) * 1_000n
  }

  get place(): ParkingPlace {
    return this.#options.place
  }

  get size(): number {
    return this.#lanes.size
  }

  get isFull(): boolean {
    return this.#lanes.size >= LANES_MAX
  }

  /** True if the partition had parked messages under this lease. A store that goes back in time can have them again. */
  get wasUsed(): boolean {
    return this.#check !== undefined
  }

  start(
    stored: readonly StoredLane[],
    { hasCrashed, wasUsed }: { hasCrashed: boolean; wasUsed: boolean },
  ): void {
    for (const { lane, last, wait_ms } of stored) {
      if (BigInt(last) > this.#sequence) this.#sequence = BigInt(last)
      const waitMs = Math.min(Math.max(0, Number(wait_ms)), this.#options.waitMaxMs)
      this.#open({ name: lane, isSuspect: hasCrashed, added: 0 }, waitMs)
    }
    if (wasUsed) this.#check ??= this.#checkLater(0)
  }

  /** Parks a new message if its lane is parked. Returns false otherwise. */
  append(work: Work): boolean {
    if (this.#lanes.size === 0) return false
    const lane = this.#lanes.get(laneOf(work.message, false)) ?? this.#lanes.get(laneOf(work.message, true))
    if (lane !== undefined) this.#add(lane, work)
    return lane !== undefined
  }

  /** Parks a failed message and the messages behind it. With `isOrdered`, later messages of its key follow them. */
  park(works: readonly Work[], { waitMs, isOrdered }: { waitMs: number; isOrdered: boolean }): void {
    const { message, attempt, storeFailures, counted, hasRow, alone } = works[0] as Work
    const failed = { id: message.id, state: { attempt, storeFailures, counted, hasRow, alone } }
    const lane = { name: laneOf(message, isOrdered), failed, isSuspect: false, added: 0 }
    this.#open(lane, waitMs)
    for (const [i, work] of works.entries()) {
      if (i === 0) this.#add(lane, work, Math.ceil(waitMs))
      else if (!work.isParked) this.#add(lane, work)
      else work.delivery.ack()
    }
  }

  /** Resolves when no write is in flight. The broker delivers unwritten messages again. */
  close(): Promise<void> {
    this.#closed.abort()
    this.#check?.cancel()
    for (const { alarm } of this.#lanes.values()) alarm?.cancel()
    return this.#written
  }

  #open(lane: ParkedLane, waitMs: number): void {
    this.#lanes.get(lane.name)?.alarm?.cancel()
    this.#lanes.set(lane.name, lane)
    this.#opened += 1
    if (this.#closed.signal.aborted) return
    lane.alarm = after(this.#options.store.clock, waitMs, () => void this.#resume(lane))
    this.#check ??= this.#checkLater(0)
  }

  #add(lane: ParkedLane, work: Work, waitMs = 0): void {
    lane.added += 1
    this.#unwritten.push({ lane: lane.name, sequence: ++this.#sequence, work, waitMs })
    if (this.#unwritten.length === 1)
      this.#written = this.#written.then(() => this.#write()).catch((error: unknown) => this.#fail(error))
  }

  /** The prefetch limits the rows and bytes of one write. */
  async #write(): Promise<void> {
    const { store, lease, place } = this.#options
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
      },
      { isolation: 'read-committed', signal: this.#closed.signal },
    )
    for (const { work } of writes) work.delivery.ack()
  }

  /** Handles the lane page by page, until it is gone or fails again. Never rejects. */
  async #resume(lane: ParkedLane): Promise<void> {
    for (let limit = 1; this.#isCurrent(lane); limit = PAGE_MAX) {
      const leave = await this.#options.turns.enter()
      this.#resumed += 1
      if (this.#isCurrent(lane))
        await this.#resumePage(lane, limit).catch((error: unknown) => this.#fail(error))
      this.#resumed -= 1
      leave()
      if (limit === PAGE_MAX) lane.isSuspect = false
    }
  }

  async #resumePage(lane: ParkedLane, limit: number): Promise<void> {
    const { name, added } = lane
    await this.#written
    const { messages, isAll } = await this.#read((tx) => readParked(tx, this.place, { lane: name, limit }))
    if (!this.#isCurrent(lane)) return
    if (isAll && lane.added === added) this.#lanes.delete(name)
    const ends = messages.map((parked) => {
      const ended = deferred<void>()
      const key = name === laneOf(parked.message, true) ? parked.message.key : null
      this.#options.resume(key, toWork(parked, lane, ended.resolve))
      return ended.promise
    })
    lane.failed = undefined
    await orAbort(Promise.all(ends), this.#closed.signal)
  }

  #isCurrent(lane: ParkedLane): boolean {
    return !this.#closed.signal.aborted && this.#lanes.get(lane.name) === lane
  }

  #checkLater(waitedMs: number): Alarm {
    return after(this.#options.store.clock, CHECK_MS.withoutLanes, async () => {
      const isDue = this.#lanes.size === 0 || waitedMs >= CHECK_MS.withLanes
      if (isDue) await this.#checkLanes().catch((error: unknown) => this.#fail(error))
      if (!this.#closed.signal.aborted)
        this.#check = this.#checkLater(isDue ? 0 : waitedMs + CHECK_MS.withoutLanes)
    })
  }

  async #checkLanes(): Promise<void> {
    const [known, opened] = [this.#lanes.size + this.#resumed, this.#opened]
    const stored = await this.#read((tx) => countLanes(tx, this.place))
    if (stored > known + this.#opened - opened)
      throw new Error('the store has unknown parked messages, for example after a failover or a restore')
  }

  #read<T>(read: (tx: Transaction) => Promise<T>): Promise<T> {
    return this.#options.store.transaction(read, { readOnly: true, signal: this.#closed.signal })
  }

  /** Closes first: a later write would store messages without their predecessors. */
  #fail(error: unknown): void {
    if (this.#closed.signal.aborted) return
    void this.close()
    this.#options.lose(error)
  }
}

function laneOf({ id, key }: Message, isOrdered: boolean): string {
  return isOrdered && key !== null ? `key ${key}` : `id ${id}`
}

function toWork({ message, fault, attempt, begun }: ParkedMessage, lane: ParkedLane, ack: () => void): Work {
  const redelivered = lane.isSuspect || begun > 0
  return {
    ...newWork({ message, fault, delivery: { ack }, redelivered, retried: undefined }),
    isParked: true,
    attempt,
    alone: begun >= attempt, // the attempt has begun and never ended
    ...(lane.failed?.id === message.id && lane.failed.state),
  }
}
