/**
 * Reads for all subscriptions of one queue object, so that any number of partitions costs one statement while they are
 * idle. The pauses grow from `pollMinMs` to `pollMaxMs` while no messages of other processes arrive, and end at `wake`.
 *
 * The store can go back in time: after a failover to a lagging standby, or after a restore, offsets belong to other
 * messages, and handled messages are unhandled again. A subscription therefore keeps its position in memory only while
 * the store confirms it. It ends, and the subscriber continues at the stored cursor, if
 *
 * - a read or the write of a cursor fails, because the server may be another one afterwards;
 * - the log is shorter, or the stored cursor lower, than this process has seen (checked at each read);
 * - another message has the offset of the last one that was read (checked at the next read and when the cursor is written).
 */

import { PollInterval } from '../../core/poll-interval.ts'
import { Wakeup } from '../../core/wakeup.ts'
import type { Store } from '../../store/store.ts'
import type { Life } from '../../worker/background.ts'
import type { Cursor, CursorPosition } from './cursors.ts'
import { type LogEntry, type LogPosition, readPlaces, readRanges, type StoredPlace } from './read.ts'
import { wentBack } from './went-back.ts'

/** A subscription, as the poller sees it. */
export interface PolledSubscription {
  /** The cursor that the subscription has read or written last. */
  readonly cursor: Cursor
  readonly prefetch: number
  /** The offset to read next. */
  readonly next: bigint
  readonly lastRead: LogPosition | undefined
  /** The number of messages that may be delivered now. */
  readonly room: number
  /** Has no effect after the subscription has ended. */
  accept(entries: readonly LogEntry[]): void
  /** Reports that no undelivered message is below `offset`. */
  skipTo(offset: bigint): void
  /** Ends the subscription. */
  lose(error: unknown): void
}

export interface PollerOptions {
  readonly pollMinMs: number
  readonly pollMaxMs: number
}

/** Rows of one partition that one statement reads. */
const LIMIT_MAX = 500
const READ_TIMEOUT_MS = 30_000

export class Poller {
  readonly #store: Store
  readonly #options: PollerOptions
  readonly #feeds = new Set<PolledSubscription>()
  /** The newest committed end of each partition that this process knows. */
  readonly #ends = new Map<bigint, bigint>()
  /**
   * The newest end that a transaction of this process has tried to commit. If the transaction failed, the value is too
   * high until other processes have filled the gap. Their messages are read nevertheless, at the slower pollInterval.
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

  /** Reports that the feed has room for more messages. */
  hasRoom(feed: PolledSubscription): void {
    if (this.#isWorthReading(feed)) this.#wakeup.notify()
  }

  /** Reports that this process is about to commit messages up to these ends. A read can see them before `announce`. */
  expect(ends: ReadonlyMap<bigint, bigint>): void {
    raise(this.#tried, ends)
  }

  /** Reports that this process has committed messages up to these ends. */
  announce(ends: ReadonlyMap<bigint, bigint>): void {
    raise(this.#ends, ends)
    this.#wakeup.notify()
  }

  /** Reads until `life` ends. */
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

  /** Returns true if there is something to read, and enough room to make a statement worth it. */
  #isWorthReading(feed: PolledSubscription): boolean {
    return feed.room * 2 >= feed.prefetch && feed.next < (this.#ends.get(feed.cursor.partitionId) ?? 0n)
  }

  /** Reads once for each feed with room. Returns whether another process has published. Never rejects. */
  async #read(signal: AbortSignal): Promise<boolean> {
    const wanted = [...this.#feeds]
      .filter((feed) => feed.room > 0)
      // As of now, because cursors are written while the transaction runs.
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
        // Unless this process has committed more in the meantime.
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
