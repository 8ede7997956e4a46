/**
 * Polls for all subscriptions of one queue instance. While they are idle, a poll costs one statement for any
 * number of partitions. The interval grows from `pollMinMs` to `pollMaxMs` while other processes publish
 * nothing. If this process publishes, the poller reads immediately.
 *
 * The store can lose commits, through a restore or a failover to a lagging standby. Offsets are then reused
 * for different messages, and handled messages must be handled again. So a subscription cannot rely on its
 * position in memory. It ends, and the subscriber resumes at the stored cursor, in these cases:
 *
 * - A poll or a cursor write fails. The cause may be a failover.
 * - The log is shorter, or the stored cursor is lower, than before. Each poll checks this.
 * - The offset that was read last now holds a different message. The next read of messages and each cursor
 *   write check this.
 */

import { PollInterval } from '../../core/poll-interval.ts'
import { Wakeup } from '../../core/wakeup.ts'
import type { Store } from '../../store/store.ts'
import type { Life } from '../../worker/background.ts'
import type { Cursor, CursorPosition } from './cursors.ts'
import { type LogEntry, type LogPosition, readPlaces, readRanges, type StoredPlace } from './read.ts'
import { wentBack } from './went-back.ts'

/** The part of a subscription that the poller uses. */
export interface PolledSubscription {
  /** The cursor that the subscription last read from the store or wrote to it. */
  readonly cursor: Cursor
  readonly prefetch: number
  /** The offset to read next. */
  readonly next: bigint
  readonly lastRead: LogPosition | undefined
  /** The number of messages that may be delivered now. */
  readonly room: number
  /** Delivers the entries to the subscriber, unless the subscription has ended. */
  accept(entries: readonly LogEntry[]): void
  /** Advances the read position to `offset`, past messages that retention has deleted. */
  skipTo(offset: bigint): void
  /** Ends the subscription with an error. */
  lose(error: unknown): void
}

export interface PollerOptions {
  readonly pollMinMs: number
  readonly pollMaxMs: number
}

/** The maximum number of messages that one poll reads for a subscription. */
const LIMIT_MAX = 500
const READ_TIMEOUT_MS = 30_000

export class Poller {
  readonly #store: Store
  readonly #options: PollerOptions
  readonly #feeds = new Set<PolledSubscription>()
  /** The last known committed end offset, by partition id. */
  readonly #ends = new Map<bigint, bigint>()
  /**
   * The highest end offset that this process has tried to commit, by partition id. Messages beyond it come
   * from other processes, and shorten the poll interval. After a failed commit the value is too high for a
   * while, which only makes polling slower.
   */
  readonly #tried = new Map<bigint, bigint>()
  readonly #wakeup = new Wakeup()

  constructor(store: Store, options: PollerOptions) {
    this.#store = store
    this.#options = options
  }

  get isIdle(): boolean {
    return this.#feeds.size === 0
  }

  add(feed: PolledSubscription): void {
    this.#feeds.add(feed)
    this.#wakeup.notify()
  }

  remove(feed: PolledSubscription): void {
    this.#feeds.delete(feed)
  }

  /** Called when a subscription can accept more messages. Wakes the poller if a read is worthwhile. */
  hasRoom(feed: PolledSubscription): void {
    if (this.#isWorthReading(feed)) this.#wakeup.notify()
  }

  /**
   * Records the end offsets that this process is about to commit. A poll may see the new messages before
   * `announce` is called.
   */
  expect(ends: ReadonlyMap<bigint, bigint>): void {
    raise(this.#tried, ends)
  }

  /** Records the end offsets that this process has committed, and wakes the poller. */
  announce(ends: ReadonlyMap<bigint, bigint>): void {
    raise(this.#ends, ends)
    this.#wakeup.notify()
  }

  /** Polls until the background task is stopped. */
  async run(life: Life): Promise<void> {
    const { pollMinMs, pollMaxMs } = this.#options
    const pollInterval = new PollInterval()
    while (!life.stopping.aborted) {
      const hasFound = await this.#read(life.aborting)
      pollInterval.recordPoll(hasFound, life.clock.monotonic(), { minMs: pollMinMs, maxMs: pollMaxMs })
      const isMore = [...this.#feeds].some((feed) => this.#isWorthReading(feed))
      if (!isMore) await this.#wakeup.wait(pollInterval.pauseMs, life.stopping)
    }
  }

  /** Returns true if unread messages exist and at least half of the subscription's prefetch is free. */
  #isWorthReading(feed: PolledSubscription): boolean {
    return feed.room * 2 >= feed.prefetch && feed.next < (this.#ends.get(feed.cursor.partitionId) ?? 0n)
  }

  /**
   * Polls once for all subscriptions that can accept messages. Returns true if another process has published
   * messages. Never rejects.
   */
  async #read(signal: AbortSignal): Promise<boolean> {
    const wanted = [...this.#feeds]
      .filter((feed) => feed.room > 0)
      // Capture the cursor now, because the cursor writer may advance it during the transaction.
      .map((feed) => ({ feed, stored: feed.cursor, limit: Math.min(feed.room, LIMIT_MAX) }))
    if (wanted.length === 0) return false
    const known = new Map(this.#ends)
    try {
      const { places, ready, entries } = await this.#store.transaction(
        async (tx) => {
          const places = await readPlaces(
            tx,
            wanted.map(({ stored }) => stored.id),
          )
          const ready = wanted.filter(({ feed, stored }) => feed.next < (places.get(stored.id)?.end ?? 0n))
          const ranges = ready.map(({ feed, stored: { partitionId }, limit }) => ({
            partitionId,
            from: feed.next,
            lastRead: feed.lastRead,
            limit,
          }))
          return { places, ready, entries: await readRanges(tx, ranges) }
        },
        { readOnly: true, isolation: 'repeatable-read', signal, timeoutMs: READ_TIMEOUT_MS },
      )
      let hasFound = false
      for (const { feed, stored } of wanted) {
        const place = places.get(stored.id)
        if (place === undefined || isBefore(place, stored, feed.next)) {
          feed.lose(wentBack())
          continue
        }
        const { partitionId } = stored
        const end = known.get(partitionId) ?? 0n
        hasFound ||= place.end > max(end, this.#tried.get(partitionId) ?? 0n)
        // Keep the known end offset if `announce` has raised it during the transaction.
        if ((this.#ends.get(partitionId) ?? 0n) === end) this.#ends.set(partitionId, place.end)
      }
      ready.forEach(({ feed, stored }, i) => {
        const own = entries[i]
        if (own === undefined) feed.lose(wentBack())
        else if (own.length > 0) feed.accept(own)
        else feed.skipTo((places.get(stored.id) as StoredPlace).end) // retention has deleted the messages
      })
      return hasFound
    } catch (error) {
      if (!signal.aborted) for (const feed of [...this.#feeds]) feed.lose(error)
      return false
    }
  }
}

function isBefore(place: StoredPlace, stored: CursorPosition, next: bigint): boolean {
  return (
    place.end < next ||
    place.next < stored.next ||
    place.delivered < stored.delivered ||
    place.version < stored.version
  )
}

function raise(known: Map<bigint, bigint>, ends: ReadonlyMap<bigint, bigint>): void {
  for (const [id, end] of ends) known.set(id, max(known.get(id) ?? 0n, end))
}

function max(a: bigint, b: bigint): bigint {
  return a > b ? a : b
}
